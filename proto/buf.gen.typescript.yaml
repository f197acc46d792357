# The messages of the session protocol and the state API for the TypeScript client. The plugin is one of the client's pinned packages.
version: v2
clean: true
inputs:
  - directory: proto
    paths:
      - proto/mobula/v1/controlplane.proto
      - proto/mobula/v1/session.proto
      - proto/mobula/v1/state.proto
      - proto/mobula/v1/task.proto
      - proto/mobula/v1/value.proto
plugins:
  - local: clients/typescript/node_modules/.bin/protoc-gen-es
    out: clients/typescript/src/gen
    opt:
      - target=ts
      - import_extension=js
