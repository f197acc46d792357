#!/usr/bin/env bash
# Usage: conda-test.sh smoke|suite [VERSION...]
#
# Tests the Python client on Pythons from conda-forge. They are built against an old C library, so they lack some functions of the os module.
#
#   smoke  runs the README's first program, an actor, a large value and the tests of lazy annotations; by default on Python 3.14.
#   suite  runs the Python suite without the libraries; by default on Python 3.11 to 3.14.
#
# It needs bin/mobula (or MOBULA_BINARY), and skips the tests if micromamba is not on PATH. The environments are kept in .venv-conda-VERSION.
# PYTEST_ADDOPTS passes options to pytest.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD
pins=$root/clients/python/requirements-dev.txt

mode=${1:-}
case $mode in
smoke)
  versions=(3.14)
  packages=(-c "$pins" cloudpickle hatchling hypothesis numpy protobuf pytest pytest-asyncio pytest-timeout pytest-xdist)
  tests=(tests/test_first_program.py tests/test_lazy_annotations.py tests/test_zygote.py)
  ;;
suite)
  versions=(3.11 3.12 3.13 3.14)
  packages=(-r "$pins" -r "$root/clients/python/requirements-lint.txt")
  tests=(--ignore tests/libraries)
  ;;
*)
  echo "usage: $0 smoke|suite [VERSION...]" >&2
  exit 2
  ;;
esac
if (($# > 1)); then
  versions=("${@:2}")
fi

if ! command -v micromamba >/dev/null; then
  echo "==> Python from conda-forge: skipped, because micromamba is not on PATH"
  exit 0
fi
export MOBULA_BINARY=${MOBULA_BINARY:-$root/bin/mobula}
if [[ ! -x $MOBULA_BINARY ]]; then
  echo "$MOBULA_BINARY is missing: run make build" >&2
  exit 1
fi

# The build writes the binary and the C extension into its source tree, so it gets a copy. It looks for cmd/ and LICENSE two directories up.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/clients/python"
cp -R clients/python/{README.md,hatch_build.py,pyproject.toml,src} "$scratch/clients/python"
ln -s "$root/cmd" "$root/LICENSE" "$scratch"

failed=()
for version in "${versions[@]}"; do
  prefix=$root/.venv-conda-$version
  if [[ ! -x $prefix/bin/pip ]]; then
    echo "==> install Python $version from conda-forge (once)"
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "python=$version" pip
  fi
  install=("$prefix/bin/python" -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --no-compile)
  "${install[@]}" "${packages[@]}"
  MOBULA_BUILD_BINARY=$MOBULA_BINARY "${install[@]}" --no-build-isolation --no-deps --force-reinstall "$scratch/clients/python"
  echo "==> pytest ($mode): $("$prefix/bin/python" --version) from conda-forge"
  if ! (cd clients/python && "$prefix/bin/python" -m pytest -q "${tests[@]}"); then
    failed+=("$version")
  fi
done

if ((${#failed[@]} > 0)); then
  echo "tests failed on Python ${failed[*]} from conda-forge" >&2
  exit 1
fi
