"""The options that say where a read starts and ends, and the offsets that they mean."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from numbers import Integral
from typing import Literal

from mobula.data._io.kafka.brokers import Brokers, Partition, Topic

Offset = int | datetime | Literal["earliest", "latest"]
Offsets = Offset | Mapping[str, Mapping[int, Offset]]


def topic_names(topics: str | Sequence[str]) -> list[str]:
    """Checks the argument ``topics``, and returns it as a list."""
    names = list(topics) if isinstance(topics, Sequence) and not isinstance(topics, str) else [topics]
    if not names or not all(isinstance(each, str) and each for each in names):
        raise ValueError(f"topics must be the name of a topic or a list of names, not {topics!r}")
    if len(set(names)) < len(names):
        raise ValueError(f"topics has a name twice: {names}")
    return names


def partitions_of(topics: Mapping[str, Topic], names: Sequence[str]) -> list[Partition]:
    """Returns the partitions of the named topics, in order."""
    return [Partition(name, number) for name in names for number in range(topics[name].partitions)]


def _milliseconds(time: datetime) -> int:
    return int((time.replace(tzinfo=UTC) if time.tzinfo is None else time).timestamp() * 1000)


def _is_count(value: object) -> bool:
    return isinstance(value, Integral) and not isinstance(value, bool) and int(value) >= 0


@dataclass(frozen=True, slots=True)
class Bound:
    """One end of a read. ``common`` applies to each partition that ``own`` leaves out."""

    option: str
    common: Offset
    own: Mapping[Partition, Offset]

    @staticmethod
    def of(option: str, value: Offsets | None, topics: Sequence[str], words: Sequence[Offset]) -> Bound:
        """Checks an argument. ``words`` are the texts that it may contain, and the first of them is its default."""

        def checked(name: str, offset: Offset | None) -> Offset:
            if offset is None:
                return words[0]
            if not (_is_count(offset) or isinstance(offset, datetime) or offset in words):
                allowed = " or ".join(f'"{word}"' for word in words)
                raise ValueError(f"{name} must be an offset from 0 on, a datetime, {allowed}, not {offset!r}")
            return offset

        if not isinstance(value, Mapping):
            return Bound(option, checked(option, value), {})
        own = {}
        for topic, offsets in value.items():
            if topic not in topics:
                raise ValueError(f"{option} names the topic {topic!r}, which is not in topics")
            if not isinstance(offsets, Mapping) or not all(map(_is_count, offsets)):
                raise ValueError(f"{option}[{topic!r}] must map the numbers of partitions to offsets, not {offsets!r}")
            for number, offset in offsets.items():
                own[Partition(topic, int(number))] = checked(f"{option}[{topic!r}][{number}]", offset)
        return Bound(option, words[0], own)

    def is_after(self, other: Bound) -> bool:
        """Reports whether the common offset is known to be after that of another bound, without asking a broker."""
        mine, theirs = self.common, other.common
        if isinstance(mine, datetime) and isinstance(theirs, datetime):
            return _milliseconds(mine) > _milliseconds(theirs)
        return isinstance(mine, int) and isinstance(theirs, int) and mine > theirs

    def resolve(self, brokers: Brokers, kept: Mapping[Partition, range]) -> dict[Partition, int]:
        """Returns the offset for each partition, given the offsets that the partitions have."""
        if unknown := [each for each in self.own if each not in kept]:
            raise ValueError(f"{self.option} names {unknown[0]}, which does not exist")
        wanted = {each: self.own.get(each, self.common) for each in kept}
        timed = brokers.at_times({each: _milliseconds(at) for each, at in wanted.items() if isinstance(at, datetime)})
        offsets = {}
        for each, at in wanted.items():
            if isinstance(at, datetime):
                offsets[each] = min(timed.get(each, kept[each].stop), kept[each].stop)
            elif isinstance(at, str):
                offsets[each] = kept[each].start if at == "earliest" else kept[each].stop
            else:
                offsets[each] = int(at)
        return offsets
