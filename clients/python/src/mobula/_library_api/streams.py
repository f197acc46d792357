"""Lets a method send the items of its stream from callbacks. Importing this module loads the code of a worker."""

from mobula._worker.run import StreamWriter

__all__ = ["StreamWriter"]
