#!/usr/bin/env bash
# Usage: sanitizer-test.sh ARGUMENT...
#
# Builds the C extension with AddressSanitizer, and runs the Python of .venv with that build and the arguments in clients/python.
# A task is retried when its worker crashes, so the script also fails if any process has written a report.
set -euo pipefail
cd "$(dirname "$0")/.."
python=$PWD/.venv/bin/python

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
MOBULA_BUILD_CC=gcc CFLAGS='-fsanitize=address -fno-omit-frame-pointer -g' tools/install-python-copy.sh --python "$python" --target "$scratch/site"

# Python does not free everything at its exit, and its own allocator would hide errors from the sanitizer.
sanitized=(env "PYTHONPATH=$scratch/site" PYTHONMALLOC=malloc "ASAN_OPTIONS=detect_leaks=0:log_path=$scratch/report"
  "LD_PRELOAD=$(gcc -print-file-name=libasan.so) $(gcc -print-file-name=libstdc++.so.6)" "$python")
cd clients/python
extension=$("${sanitized[@]}" -c 'import mobula._fast; print(mobula._fast.__file__)')
grep -q __asan_init "$extension" || { echo "$extension was built without the sanitizer" >&2 && exit 1; }

status=0
"${sanitized[@]}" "$@" || status=$?
if cat "$scratch"/report.* 2>/dev/null; then status=1; fi
exit "$status"
