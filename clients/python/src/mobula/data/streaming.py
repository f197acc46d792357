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
from mobula.data._io.kafka.stream import KafkaSource
from mobula.data._streaming.file_sink import ParquetSink
from mobula.data._streaming.progress import Progress
from mobula.data._streaming.source import StreamSource
from mobula.data._streaming.stream import Stream
from mobula.data._streaming.table_sinks import DeltaSink, IcebergSink

__all__ = [
    "DeltaSink",
    "IcebergSink",
    "KafkaSource",
    "MessagesExpiredError",
    "ParquetSink",
    "Progress",
    "Stream",
    "StreamCorruptError",
    "StreamError",
    "StreamMismatchError",
    "StreamSource",
    "StreamTakenOverError",
]
