"""The earlier name of `mobula.util.writable_copy`."""

from mobula.util.writable_copy import WritableCopy as Own
from mobula.util.writable_copy import _open as _open  # pickles name it in this module

__all__ = ["Own"]
