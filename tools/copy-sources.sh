#!/usr/bin/env bash
# Usage: copy-sources.sh DIR
#
# Copies the files of the current checkout into DIR, with uncommitted changes, but without the files that git ignores.
set -euo pipefail
mkdir -p "$1"
git ls-files -z --cached --others --exclude-standard --deduplicate |
  while IFS= read -r -d '' file; do
    # A tracked file may have been deleted from the working tree.
    if [[ -e $file || -L $file ]]; then printf '%s\0' "$file"; fi
  done | tar --create --null --files-from - | tar --extract --directory "$1"
