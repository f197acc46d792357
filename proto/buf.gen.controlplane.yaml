# Marshalling without reflection for the control plane's log and snapshots. See buf.gen.session.yaml.
version: v2
inputs:
  - directory: proto
    paths:
      - proto/mobula/v1/controlplane.proto
plugins:
  - local: .bin/protoc-gen-go-vtproto
    out: gen
    opt:
      - paths=source_relative
      - features=marshal+unmarshal+size
