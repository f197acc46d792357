#!/usr/bin/env bash
# Generates the code of proto/, the copies of the version, and the stubs of annotated Go. `make generate` installs the generators first.
set -euo pipefail
cd "$(dirname "$0")/.."
buf=tools/buf/node_modules/.bin/buf

echo "==> buf generate"
$buf generate --clean
for template in proto/buf.gen.*.yaml; do
  $buf generate --template "$template"
done
tools/python-gen.sh .bin/gen-python
echo "==> copy the version"
"${PYTHON:-python3}" -B tools/release/copy_version.py
echo "==> go generate"
go generate ./...
