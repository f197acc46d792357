"""Endless streams, which a dataset's steps process in small batches.

[The guide](../libraries/data-streams.md) shows how to use them.
"""

from mobula.data._errors import (
    MessagesExpiredError,
    StreamCorruptError,
    StreamError,
    StreamMismatchError,
    StreamTakenOverError,
)
from mobula.data._streaming.progress import Progress
from mobula.data._streaming.source import StreamSource

__all__ = [
    "MessagesExpiredError",
    "Progress",
    "StreamCorruptError",
    "StreamError",
    "StreamMismatchError",
    "StreamSource",
    "StreamTakenOverError",
]
