"""Asks the brokers about topics and offsets."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple, TypeVar

from mobula.data._io.kafka.failures import Outage
from mobula.data._io.kafka.settings import Settings

K = TypeVar("K")
T = TypeVar("T")

_REQUEST_SECONDS = 5.0
_RETRY_SECONDS = 0.1


class Partition(NamedTuple):
    """A partition of a topic."""

    topic: str
    number: int

    def __str__(self) -> str:
        return f"partition {self.number} of the topic {self.topic!r}"


class Topic(NamedTuple):
    """A topic. If it is deleted and created again, it gets another ``id``."""

    id: str
    partitions: int


class NoAnswerError(Exception):
    """A request has failed for a reason that may pass, and the outage is still within its limit."""


class Brokers:
    """A connection to a cluster of brokers, for one thread. Each request may raise `NoAnswerError`."""

    def __init__(self, settings: Settings) -> None:
        from confluent_kafka import KafkaException
        from confluent_kafka.admin import AdminClient

        self._settings = settings
        self._outage = Outage(settings)
        self._seconds = min(_REQUEST_SECONDS, settings.outage_timeout_s)
        try:
            self._admin = AdminClient(self._outage.watching(settings.for_admin()))
        except KafkaException as error:
            raise ValueError(f"Kafka's client refuses consumer_config: {error.args[0].str()}") from error

    def close(self) -> None:
        """Closes the connections. The client does that when it loses its last reference."""
        del self._admin

    def once(self, requests: Callable[[], T]) -> T:
        """Calls a function that makes requests. An outage is over only when all of them are answered."""
        result = requests()
        self._outage.end()
        return result

    def patiently(self, requests: Callable[[], T]) -> T:
        """Repeats `once` until the brokers answer, or until their outage has lasted too long."""
        while True:
            try:
                return self.once(requests)
            except NoAnswerError:
                time.sleep(_RETRY_SECONDS)

    def topics(self, names: Sequence[str]) -> dict[str, Topic]:
        """Describes topics. Raises ValueError for one that does not exist."""
        from confluent_kafka import TopicCollection

        asked = self._admin.describe_topics(TopicCollection(list(names)), request_timeout=self._seconds)
        return {name: Topic(str(each.topic_id), len(each.partitions)) for name, each in self._await(asked).items()}

    def earliest(self, partitions: Collection[Partition]) -> dict[Partition, int]:
        """Returns the first offsets that have not expired."""
        from confluent_kafka.admin import OffsetSpec

        return self._offsets(dict.fromkeys(partitions, OffsetSpec.earliest()))

    def latest(self, partitions: Collection[Partition]) -> dict[Partition, int]:
        """Returns the offsets before which all can be read. An open transaction holds back its partition's offset."""
        from confluent_kafka.admin import OffsetSpec

        return self._offsets(dict.fromkeys(partitions, OffsetSpec.latest()), self._settings.reads_committed)

    def at_times(self, times_ms: Mapping[Partition, int]) -> dict[Partition, int]:
        """Returns the offsets of the first messages at or after some times. A partition without one is left out."""
        from confluent_kafka.admin import OffsetSpec

        # Kafka gives negative times other meanings.
        found = self._offsets({each: OffsetSpec.for_timestamp(max(0, ms)) for each, ms in times_ms.items()})
        return {each: offset for each, offset in found.items() if offset >= 0}

    def _offsets(self, wanted: Mapping[Partition, object], committed: bool = False) -> dict[Partition, int]:
        from confluent_kafka import OFFSET_INVALID, IsolationLevel, TopicPartition

        if not wanted:
            return {}
        asked = self._admin.list_offsets(
            {TopicPartition(*each): spec for each, spec in wanted.items()},
            isolation_level=IsolationLevel.READ_COMMITTED if committed else IsolationLevel.READ_UNCOMMITTED,
            request_timeout=self._seconds,
        )
        began = time.monotonic()
        offsets = {Partition(each.topic, each.partition): found.offset for each, found in self._await(asked).items()}
        if OFFSET_INVALID in offsets.values():  # The client reports no error for a partition whose leader it has lost.
            self._outage.check(began)
            raise NoAnswerError
        return offsets

    def _await(self, futures: Mapping[K, Future[Any]]) -> dict[K, Any]:
        from confluent_kafka import KafkaException

        began, answers = time.monotonic(), {}
        for key, future in futures.items():
            try:
                answers[key] = future.result()
            except KafkaException as error:
                if error.args[0].name() in ("UNKNOWN_TOPIC_OR_PART", "TOPIC_EXCEPTION") and isinstance(key, str):
                    raise ValueError(f"Kafka at {self._settings.servers} has no topic {key!r}") from None
                self._admin.poll(0)
                self._outage.tolerate(error.args[0])
                self._outage.check(began)
                raise NoAnswerError from error
        self._admin.poll(0)
        return answers
