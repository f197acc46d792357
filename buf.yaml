# The protobuf module. `make lint` checks its style, its format, and its compatibility with the releases.
version: v2
modules:
  - path: proto
lint:
  use:
    # Naming, packages, enums that start at _UNSPECIFIED, one package a directory.
    - STANDARD
    # Every message, field, enum, enum value, service and RPC says what it is for.
    - COMMENTS
breaking:
  use:
    # Nothing that generated code in any language could notice may be moved, renumbered, retyped or removed.
    - FILE
