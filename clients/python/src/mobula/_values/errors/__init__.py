"""Converts exceptions to and from ErrorValue messages.

A failed task sends its exception as a chain of links, outermost first. Each link has the exception's text and type for
every language, and its pickle for Python. The stack is the traceback as Python prints it, without Mobula's own frames.
The reader rebuilds the exception with its causes, and raises a RayTaskError that is also an instance of the exception's
class.

If an exception does not survive pickling, the writer tries three fallbacks in order: it bypasses ``__init__``, it omits
the attributes that cannot be pickled, and it sends only the text. A pickle that does not fit into a frame is put as an
object, to which the error refers. The error keeps a shortened pickle for readers that cannot get that object.
"""

from mobula._values.errors.pickling import class_name, exception_names, open_exception, pickle_exception
from mobula._values.errors.read import from_error_value, known, text_of, unpack_error
from mobula._values.errors.text import format_exception
from mobula._values.errors.write import pack_exception

__all__ = [
    "class_name",
    "exception_names",
    "format_exception",
    "from_error_value",
    "known",
    "open_exception",
    "pack_exception",
    "pickle_exception",
    "text_of",
    "unpack_error",
]
