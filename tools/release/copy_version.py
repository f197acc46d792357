"""Copies the version from internal/version into the packages of all languages. `make generate` runs it."""

from source import ROOT, copy_version

if __name__ == "__main__":
    copy_version(ROOT)
