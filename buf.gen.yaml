# The Go code of the schemas, which is all of gen/. Go builds the plugins from their pins in tools/protoc, so `buf generate` needs only Go.
# `make generate` also runs the templates of the other languages, which are in proto/, and removes the code of a deleted schema.
version: v2
plugins:
  # Messages.
  - local: [go, -C, tools/protoc, tool, protoc-gen-go]
    strategy: all
    out: gen
    opt: paths=source_relative
  # Clients and servers of services. A server must implement every method: a forgotten one is an error of the compiler.
  - local: [go, -C, tools/protoc, tool, protoc-gen-go-grpc]
    strategy: all
    out: gen
    opt:
      - paths=source_relative
      - require_unimplemented_servers=true
  # Marshalling without reflection for the messages that every task sends.
  - local: [go, run, ./tools/protofilter, "mobula/v1/session.proto,mobula/v1/task.proto,mobula/v1/value.proto",
            go, -C, tools/protoc, tool, protoc-gen-go-vtproto]
    strategy: all
    out: gen
    opt:
      - paths=source_relative
      - features=marshal+unmarshal+unmarshal_unsafe+size
  # Marshalling without reflection for the control plane's log and snapshots.
  - local: [go, run, ./tools/protofilter, mobula/v1/controlplane.proto, go, -C, tools/protoc, tool, protoc-gen-go-vtproto]
    strategy: all
    out: gen
    opt:
      - paths=source_relative
      - features=marshal+unmarshal+size
