#!/usr/bin/env bash
#
# replace-subchart.sh CHART
#
# Puts zebu's chart in place of every subchart `zookeeper` in the folder of an unpacked chart, at any depth.
set -eu -o pipefail
parent="${1:?usage: replace-subchart.sh CHART}" zebu="$(dirname "$0")/../chart" count=0

while IFS= read -r -d '' old; do
  new="$(dirname "$old")/zookeeper"
  rm -r "$old"
  cp -RL "$zebu" "$new"
  # The parent finds its subchart, and the subchart its values, by this name.
  sed 's/^name: zebu/name: zookeeper/' "$zebu/Chart.yaml" >"$new/Chart.yaml"
  echo "replaced $old"
  count=$((count + 1))
done < <(find "$parent" \( -path '*/charts/zookeeper' -o -path '*/charts/zookeeper-[0-9]*.tgz' \) -prune -print0 | sort -z)

if [ "$count" = 0 ]; then
  echo "$parent has no subchart zookeeper; get the chart with: helm pull --untar" >&2
  exit 1
fi
