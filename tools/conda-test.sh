#!/usr/bin/env bash
# Usage: conda-test.sh smoke|suite VERSION [NAME=VALUE...] ARGUMENT...
#
# Installs the Python client for a Python from conda-forge in .venv-conda-VERSION, and runs that Python with the arguments in
# clients/python. These Pythons are built against an old C library, so they lack some functions of the os module.
# The variables apply to that run, and not to the installation.
# `smoke` installs only the packages of the smoke test. `make conda-test` and `make conda-suite-VERSION` call this script.
set -euo pipefail
cd "$(dirname "$0")/.."

case ${1:-} in
smoke) packages=(-c - cloudpickle hatchling hypothesis numpy protobuf pytest pytest-asyncio pytest-timeout pytest-xdist) ;;
suite) packages=(--no-deps -r -) ;;
*)
  echo "usage: $0 smoke|suite VERSION [NAME=VALUE...] ARGUMENT..." >&2
  exit 2
  ;;
esac
version=$2
shift 2

if ! command -v micromamba >/dev/null; then
  exec tools/skip.sh conda "micromamba is not on PATH"
fi

prefix=$PWD/.venv-conda-$version
if [[ ! -x $prefix/bin/pip ]]; then
  echo "==> install Python $version from conda-forge (once)"
  rm -rf "$prefix"
  micromamba create --quiet --yes --no-pyc --prefix "$prefix" --channel conda-forge "python=$version" pip
fi
tools/python-pins.sh test lint | uv pip install --quiet --python "$prefix/bin/python" "${packages[@]}"
tools/install-python-copy.sh --python "$prefix/bin/python"

echo "==> $("$prefix/bin/python" --version) from conda-forge"
export MOBULA_BINARY=$PWD/bin/mobula
while [[ ${1:-} =~ ^[A-Z_]+= ]]; do
  export "${1?}"
  shift
done
cd clients/python
exec "$prefix/bin/python" "$@"
