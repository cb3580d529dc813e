#!/usr/bin/env bash
#
# build.sh VERSION OUT ARCHITECTURE RELEASE [ARCHITECTURE RELEASE]
#
# Builds both images of the Dockerfile around finished programs, as OCI archives in OUT. Needs no registry, and leaves the user's own
# images alone.
set -eu -o pipefail
version="$1" out="$2" here="$(dirname "$0")" scratch="$(mktemp -d)"
shift 2

podman() {
  command podman --root "$scratch/storage" --runroot "$scratch/run" --tmpdir "$scratch/tmp" --storage-driver vfs \
    --cgroup-manager cgroupfs --events-backend none "$@"
}
# Without root, the layers belong to subordinate ids, and only podman can remove them.
trap 'podman rmi --all --force >/dev/null; rm -rf "$scratch"' EXIT

mkdir "$scratch/context"
while [ $# -gt 0 ]; do
  mkdir "$scratch/$1"
  "$here/system.sh" "$1" "$scratch/$1/system"
  "$here/assemble.sh" "$scratch/$1/system" "$2" "$scratch/$1/files/assembled"
  for part in system files; do
    tar --create --owner=0 --group=0 --directory "$scratch/$1/$part" . | podman import --quiet --arch "$1" - "localhost/$part:$1"
  done
  {
    printf 'FROM localhost/%s AS %s\n' "files:$1" assembled "system:$1" system
    sed -n '/^FROM scratch AS small/,$p' "$here/../../Dockerfile"
  } >"$scratch/Dockerfile"
  for stage in full small; do
    podman build --quiet --pull-never --layers=false --platform "linux/$1" --target "$stage" --manifest "zebu-$stage" \
      --label "org.opencontainers.image.version=$version" --file "$scratch/Dockerfile" "$scratch/context"
  done
  shift 2
done
podman manifest push --quiet --all zebu-full "oci-archive:$out/zebu-$version.oci.tar:zebu:$version"
podman manifest push --quiet --all zebu-small "oci-archive:$out/zebu-$version-small.oci.tar:zebu:$version-small"
