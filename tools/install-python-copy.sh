#!/usr/bin/env bash
# Usage: install-python-copy.sh OPTION...
#
# Builds the Python package with bin/mobula, and installs it with these options of `uv pip install`. The build writes the binary and
# the C extension into its source tree, so it gets a copy of that tree.
set -euo pipefail
cd "$(dirname "$0")/.."

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/clients/python"
cp -R clients/python/{README.md,hatch_build.py,pyproject.toml,src} "$scratch/clients/python"
ln -s "$PWD/cmd" "$PWD/LICENSE" "$scratch"
MOBULA_BUILD_BINARY=$PWD/bin/mobula uv pip install --quiet --no-cache --no-build-isolation --no-deps --reinstall "$@" "$scratch/clients/python"
