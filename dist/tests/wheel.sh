#!/usr/bin/env bash
#
# The wheel brings the command and the fixtures, and its README is right.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

python3 -m venv --without-pip venv
python3 -m pip --python venv/bin/python install --no-index --find-links "$DIST" zebu
venv/bin/zebu --version
cp "$tests/test_wheel.py" .
sed -n '/^import pytest/,/first.start/p' venv/lib/*/site-packages/zebu-*/METADATA >test_readme.py
PYTHONPATH="$(python3 -c 'import kazoo; print(kazoo.__path__[0] + "/..")')" venv/bin/python -m pytest --strict-markers test_*.py
