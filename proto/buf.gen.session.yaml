# Marshalling without reflection for the messages that every task sends. It runs after buf.gen.yaml, which empties `out`.
#
# Even unused methods are linked into every user's program: gRPC's tracing pages use html/template, for which the linker keeps
# every exported method. So each schema gets only the features that the code uses.
version: v2
inputs:
  - directory: proto
    paths:
      - proto/mobula/v1/session.proto
      - proto/mobula/v1/task.proto
      - proto/mobula/v1/value.proto
plugins:
  - local: .bin/protoc-gen-go-vtproto
    out: gen
    opt:
      - paths=source_relative
      - features=marshal+unmarshal+unmarshal_unsafe+size
