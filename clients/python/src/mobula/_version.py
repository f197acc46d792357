"""The version of this package. `make generate` copies it from internal/version."""

__version__ = "0.5.0"
