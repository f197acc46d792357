# What is generated from proto/, all of it offline: every plugin is a binary that the Makefile builds from a pinned module
# under tools/, or that a pinned package carries. A language is added as one more entry, with `out` at the folder that its client
# owns. `clean` empties each `out` first, so that nothing written by hand may live there, and the output of a deleted schema disappears
# with it. TypeScript, which needs only the session protocol, has buf.gen.typescript.yaml.
#
# Marshalling without reflection is added to the schemas that need it, after this, from buf.gen.session.yaml and buf.gen.controlplane.yaml.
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
