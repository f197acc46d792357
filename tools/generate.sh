#!/usr/bin/env bash
# Generates the code of proto/, and the stubs of annotated Go. `make generate` installs the generators first.
set -euo pipefail
cd "$(dirname "$0")/.."
buf=tools/buf/node_modules/.bin/buf

echo "==> buf generate"
$buf generate
$buf generate --template buf.gen.session.yaml
$buf generate --template buf.gen.controlplane.yaml
tools/trim-generated.sh
$buf generate --template buf.gen.typescript.yaml
$buf generate --template buf.gen.dashboard.yaml
tools/python-gen.sh .bin/gen-python
echo "==> go generate"
go generate ./...
