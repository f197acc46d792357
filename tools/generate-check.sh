#!/usr/bin/env bash
# Runs the generators in a copy of the checkout, and fails with the difference if they change, add or remove a file. The copy
# includes uncommitted work. The checkout itself is not written, so tests can run in it meanwhile.
set -euo pipefail
cd "$(dirname "$0")/.."

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
tools/copy-sources.sh "$dir/here"
cp -a "$dir/here" "$dir/generated"

installed=({tools/buf,tools/python,clients/typescript}/node_modules)
for path in "${installed[@]}"; do
  ln -s "$PWD/$path" "$dir/generated/$path"
done
# make sets -trimpath, so Go reuses the packages that it has compiled in the checkout.
"$dir/generated/tools/generate.sh"
rm -r "$dir/generated/.bin" "${installed[@]/#/$dir/generated/}"

if ! git -C "$dir" --no-pager diff --no-index --no-prefix --stat --patch here generated; then
  echo "the generated files are stale: run make generate, and commit them" >&2
  exit 1
fi
