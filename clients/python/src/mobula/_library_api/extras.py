"""Says how to install the packages that a library needs."""

from __future__ import annotations

from mobula._extras import PACKAGES


def missing(library: str, error: ModuleNotFoundError) -> ModuleNotFoundError:
    """Returns the error for a library whose extra is not installed."""
    message = f"mobula.{library} needs {error.name}: pip install {PACKAGES[library]}"
    return ModuleNotFoundError(message, name=error.name)
