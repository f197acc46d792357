#!/usr/bin/env bash
# Usage: python-pins.sh GROUP...
#
# Prints the packages of dependency groups of clients/python/pyproject.toml, with all that they depend on, as a
# requirements file. The versions are those of uv.lock. It needs uv on PATH, and no network.
#
# Environments are installed from this list, because `uv sync` downloads from the addresses in uv.lock even if the user
# has chosen a mirror.
set -euo pipefail
if (($# == 0)); then
  echo "usage: $0 GROUP..." >&2
  exit 2
fi
exec uv export --project "$(dirname "$0")/../clients/python" --frozen --no-header --no-annotate --no-hashes \
  "${@/#/--only-group=}"
