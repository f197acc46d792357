# The Go and Python code of the schemas. Paths are relative to the root of the repository, where `make generate` runs.
# Every plugin is a pinned local program, so generation needs no network.
#
# `clean` empties each `out` first, which removes the code of a deleted schema. So no hand-written file may be stored there.
version: v2
clean: true
inputs:
  - directory: proto
plugins:
  # Messages.
  - local: .bin/protoc-gen-go
    out: gen
    opt: paths=source_relative
  # Clients and servers of services. A server must implement every method: a forgotten one is an error of the compiler.
  - local: .bin/protoc-gen-go-grpc
    out: gen
    opt:
      - paths=source_relative
      - require_unimplemented_servers=true
  # Python, with an old protoc on purpose: code that 25 (4.25) generates runs on every runtime from 4.25 to 7, and newer code
  # would shut out the older of them. tools/python-gen.sh takes it to clients/python/src/mobula/_gen.
  - protoc_builtin: python
    protoc_path: [tools/python/node_modules/.bin/protoc]
    out: .bin/gen-python
  - protoc_builtin: pyi
    protoc_path: [tools/python/node_modules/.bin/protoc]
    out: .bin/gen-python
