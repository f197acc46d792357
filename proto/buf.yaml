# The protobuf module. `make lint` checks style, format and compatibility with the main branch.
version: v2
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
