# The messages for the Python client. tools/python-gen.sh moves them to clients/python/src/mobula/_gen.
#
# The protoc is old on purpose: code that 25 (4.25) generates runs on every runtime from 4.25 to 7, and newer code would exclude the older runtimes.
version: v2
clean: true
inputs:
  - directory: proto
plugins:
  - protoc_builtin: python
    protoc_path: [tools/python/node_modules/.bin/protoc]
    strategy: all
    out: .bin/gen-python
  - protoc_builtin: pyi
    protoc_path: [tools/python/node_modules/.bin/protoc]
    strategy: all
    out: .bin/gen-python
