"""Reads a range of one partition into blocks. It runs in tasks."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from mobula.data._blocks.tables import Block
from mobula.data._errors import MessagesExpiredError
from mobula.data._io.kafka.brokers import Partition
from mobula.data._io.kafka.failures import Outage
from mobula.data._io.kafka.settings import Settings
from mobula.data._lazy import pa

if TYPE_CHECKING:
    from confluent_kafka import Message

logger = logging.getLogger("mobula.data")

_POLL_SECONDS = 0.5
_MESSAGES_PER_CALL = 256
"""With Kafka's default limit of 1 MB for a message, one call returns at most 256 MB."""
_BLOCK_MESSAGES = 8192
_BLOCK_BYTES = 8 << 20


def schema() -> pa.Schema:
    """Returns the columns of messages."""
    return pa.schema(
        {
            "offset": pa.int64(),
            "key": pa.binary(),
            "value": pa.binary(),
            "topic": pa.string(),
            "partition": pa.int32(),
            "timestamp": pa.int64(),
            "timestamp_type": pa.int32(),
            "headers": pa.map_(pa.string(), pa.binary()),
        }
    )


def _block(partition: Partition, messages: Sequence[Message]) -> Block:
    times = [each.timestamp() for each in messages]
    columns = {
        "offset": [each.offset() for each in messages],
        "key": [each.key() for each in messages],
        "value": [each.value() for each in messages],
        "topic": pa.repeat(partition.topic, len(messages)),
        "partition": pa.repeat(pa.scalar(partition.number, pa.int32()), len(messages)),
        "timestamp": [at for _, at in times],
        "timestamp_type": [kind for kind, _ in times],
        # A name may occur twice in a message, but not in a map. Its last value is kept.
        "headers": [list(dict(headers).items()) if (headers := each.headers()) else [] for each in messages],
    }
    return pa.table(columns, schema=schema())


class Reader:
    """A consumer that reads one range at a time."""

    def __init__(self, settings: Settings) -> None:
        from confluent_kafka import Consumer

        self._outage = Outage(settings)
        self._consumer = Consumer(self._outage.watching(settings.for_consumer()))

    def close(self) -> None:
        """Closes the connections."""
        self._consumer.close()

    def read(self, partition: Partition, offsets: range, seconds: float = math.inf) -> Iterator[Block]:
        """Yields the messages with some offsets. After ``seconds``, it logs a warning and leaves out the rest."""
        from confluent_kafka import TopicPartition

        if not offsets:
            return
        self._outage.end()
        self._consumer.assign([TopicPartition(*partition, offsets.start)])
        try:
            held: list[Message] = []
            held_bytes = 0
            for messages in self._messages(partition, offsets, time.monotonic() + seconds):
                held += messages
                held_bytes += sum(map(len, messages))
                if len(held) >= _BLOCK_MESSAGES or held_bytes >= _BLOCK_BYTES:
                    yield _block(partition, held)
                    held, held_bytes = [], 0
            if held:
                yield _block(partition, held)
        finally:
            self._consumer.unassign()

    def _messages(self, partition: Partition, offsets: range, deadline: float) -> Iterator[list[Message]]:
        # Compaction and transactions leave offsets without a message, also at the end of a range. So the read is
        # complete when a message or the end of the partition has at least the last offset.
        position = offsets.start
        while position < offsets.stop:
            if (began := time.monotonic()) >= deadline:
                logger.warning("timeout_ms has passed, so %s is read only up to offset %d", partition, position)
                return
            before, messages = position, []
            for event in self._events(min(_POLL_SECONDS, deadline - began)):
                if position >= offsets.stop:
                    break
                offset: int = event.offset()  # type: ignore[assignment,unused-ignore]
                if (error := event.error()) is None:
                    if position <= offset < offsets.stop:
                        messages.append(event)
                    position = max(position, offset + 1)
                elif error.name() == "_PARTITION_EOF":
                    position = max(position, offset)
                elif error.name() in ("_AUTO_OFFSET_RESET", "OFFSET_OUT_OF_RANGE"):
                    raise MessagesExpiredError(
                        f"Kafka has deleted the messages of {partition} from offset {position} on before they were "
                        "read; keep messages for longer, or start a new read at a later offset"
                    )
                else:
                    self._outage.tolerate(error)
            if position > before:
                self._outage.end()
                yield messages
            else:
                self._outage.check(began)

    def _events(self, seconds: float) -> list[Message]:
        """Returns the messages and errors that have arrived. It waits only for the first."""
        first = self._consumer.poll(seconds)
        return [] if first is None else [first, *self._consumer.consume(_MESSAGES_PER_CALL - 1, 0)]
