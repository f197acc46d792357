"""Kafka as the source of a stream."""

from __future__ import annotations

import threading
import time
import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress

from mobula.data._blocks.tables import Block
from mobula.data._errors import StreamMismatchError
from mobula.data._io.kafka.bounds import Bound, Offsets, partitions_of, topic_names
from mobula.data._io.kafka.brokers import Brokers, NoAnswerError, Partition, Topic
from mobula.data._io.kafka.messages import Reader
from mobula.data._io.kafka.settings import Settings
from mobula.data._io.table_formats.libraries import require
from mobula.data._streaming.source import StreamSource

_DISCOVERY_SECONDS = 1.0
"""How often the driver looks for new partitions, and for the oldest offsets."""
_MAX_IDLE_READERS = 4


class KafkaSource(StreamSource):
    """The messages of Kafka topics, for `read_stream`. It needs the extra ``kafka``.

    The rows are those of `read_kafka`. [The guide](../libraries/data-kafka.md#process-messages-as-they-arrive) has an
    example.

    Args:
        topics: the name of a topic, or a list of names.
        bootstrap_servers: the address of a broker as "host:port", or a list of those.
        start_offset: where a stream with a new checkpoint starts. It is "earliest", "latest", an offset, a datetime, or
            ``{topic: {partition: offset}}``. The default is "earliest", also for a partition that a dict leaves out.
        consumer_config: settings of librdkafka, such as credentials.
        outage_timeout_s: the seconds for which the brokers may give no answer, before the stream fails with
            ConnectionError. The default is 300.
    """

    def __init__(
        self,
        topics: str | Sequence[str],
        *,
        bootstrap_servers: str | Sequence[str],
        start_offset: Offsets = "earliest",
        consumer_config: Mapping[str, object] | None = None,
        outage_timeout_s: float = 300,
    ) -> None:
        require("KafkaSource", "confluent_kafka", "kafka")
        self._topics = topic_names(topics)
        self._settings = Settings.of(bootstrap_servers, consumer_config, outage_timeout_s)
        self._start = Bound.of("start_offset", start_offset, self._topics, ("earliest", "latest"))
        self._key = uuid.uuid4().hex
        self._watchers: dict[int, _Watcher] = {}  # by thread, because streams in several threads may share a source

    def __getstate__(self) -> dict[str, object]:
        return {**vars(self), "_watchers": {}}

    def available(self) -> Mapping[str, range]:
        """Returns the offsets of each partition. During an outage, it returns the last ones that it has seen."""
        watcher = self._watching()
        return {watcher.name(each): offsets for each, offsets in watcher.look().items()}

    def initial_offsets(self) -> Mapping[str, int]:
        """Returns the offsets that ``start_offset`` means."""
        watcher = self._watching()
        kept = watcher.look()
        offsets = watcher.brokers.patiently(lambda: self._start.resolve(watcher.brokers, kept))
        return {watcher.name(each): offset for each, offset in offsets.items()}

    def read(self, partition: str, start: int, stop: int) -> Iterator[Block]:
        """Yields the messages of a range of offsets."""
        topic, number, _ = partition.split("/", 2)
        reader = _idle_readers.take(self._key) or Reader(self._settings)
        try:
            yield from reader.read(Partition(topic, int(number)), range(start, stop))
        except BaseException:
            reader.close()
            raise
        _idle_readers.put(self._key, reader)

    def _check_partitions(self, stored: Collection[str]) -> None:
        self._watching().check(stored)

    def get_name(self) -> str:
        """Returns "Kafka"."""
        return "Kafka"

    def close(self) -> None:
        """Closes the connections of the calling thread."""
        if (watcher := self._watchers.pop(threading.get_ident(), None)) is not None:
            watcher.brokers.close()

    def _watching(self) -> _Watcher:
        if (thread := threading.get_ident()) not in self._watchers:
            self._watchers[thread] = _Watcher(Brokers(self._settings), self._topics)
        return self._watchers[thread]


class _Watcher:
    """What the driver of one run knows about the partitions of its topics."""

    def __init__(self, brokers: Brokers, names: Sequence[str]) -> None:
        self.brokers = brokers
        self._names = names
        self._topics: dict[str, Topic] = {}
        self._earliest: dict[Partition, int] = {}
        self._kept: dict[Partition, range] = {}
        self._next_discovery = 0.0

    def name(self, partition: Partition) -> str:
        """Returns the name in the stored position.

        It has the topic's id, so that the offsets of a deleted topic are never applied to a new one of the same name.
        """
        return f"{partition.topic}/{partition.number}/{self._topics[partition.topic].id}"

    def check(self, names: Collection[str]) -> None:
        """Raises StreamMismatchError if a stored name belongs to an earlier topic with the name of a current one."""
        for name in names:
            topic, _, topic_id = name.split("/", 2)
            if topic in self._topics and self._topics[topic].id != topic_id:
                raise _replaced(topic)

    def look(self) -> dict[Partition, range]:
        """Returns the offsets. Only the first look waits for the end of an outage, so that a stream can be stopped."""
        if not self._kept:
            self.brokers.patiently(self._refresh)
        else:
            with suppress(NoAnswerError):
                self.brokers.once(self._refresh)
        return self._kept

    def _refresh(self) -> None:
        if time.monotonic() >= self._next_discovery:
            self._discover()
        try:
            latest = self.brokers.latest(self._earliest)
        except NoAnswerError:
            self._next_discovery = 0.0
            raise
        self._kept = {each: range(first, latest[each]) for each, first in self._earliest.items()}

    def _discover(self) -> None:
        topics = self.brokers.topics(self._names)
        for name, known in self._topics.items():
            if topics[name].id != known.id:
                raise _replaced(name)
        self._topics = topics
        # A broker that has just started may not know the newest partitions yet.
        self._earliest = self.brokers.earliest(dict.fromkeys([*self._earliest, *partitions_of(topics, self._names)]))
        self._next_discovery = time.monotonic() + _DISCOVERY_SECONDS


def _replaced(topic: str) -> StreamMismatchError:
    return StreamMismatchError(
        f"the topic {topic!r} was deleted and created again, or is in another cluster than before; "
        "to read it, use a new checkpoint_path"
    )


class _IdleReaders:
    """The readers that a worker keeps connected between batches. Beyond the limit, the oldest is closed."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._readers: list[tuple[str, Reader]] = []  # guarded by _lock

    def take(self, key: str) -> Reader | None:
        with self._lock:
            for at, (owner, _) in enumerate(self._readers):
                if owner == key:
                    return self._readers.pop(at)[1]
        return None

    def put(self, key: str, reader: Reader) -> None:
        with self._lock:
            self._readers.append((key, reader))
            surplus = self._readers.pop(0)[1] if len(self._readers) > _MAX_IDLE_READERS else None
        if surplus is not None:
            surplus.close()


_idle_readers = _IdleReaders()
