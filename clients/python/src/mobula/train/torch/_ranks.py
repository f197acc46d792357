"""How the ranks exchange small values while they prepare and read their data."""

from __future__ import annotations

import collections
import json
import time
from collections.abc import Callable
from typing import Any

from mobula.air import get_context
from mobula.train import _deadline, _session

_POLL_S = 0.01
_published: collections.Counter[str] = collections.Counter()


def publish(topic: str, value: Any) -> Callable[[], list[Any]]:
    """Sends a JSON value to the other ranks.

    Returns a function that waits for the value that each rank publishes on the topic. With a process group, publishing
    does not wait, so a program may let the ranks prepare their data one after another.
    """
    from torch import distributed

    if not distributed.is_initialized():
        values = _session.all_gather(value)
        return lambda: values
    _published[topic] += 1
    store = distributed.distributed_c10d._get_default_store()
    context = get_context()
    keys = [f"mobula/{topic}/{_published[topic]}/{rank}" for rank in range(context.world_size)]
    store.set(keys[context.world_rank], json.dumps(value))

    def collect() -> list[Any]:
        deadline = _deadline.Deadline(_deadline.MEETING, quiet_s=60)
        while not store.check(keys):
            deadline.check(
                f"all ranks to prepare the loader with the {topic}; "
                "pass add_dist_sampler=False for a loader of one rank"
            )
            time.sleep(_POLL_S)
        return [json.loads(store.get(key)) for key in keys]

    return collect


def unique_topic(name: str) -> str:
    """Returns a new topic, which is the same on all ranks if they ask in the same order."""
    _published[f"topic {name}"] += 1
    return f"{name}/{_published[f'topic {name}']}"


def agrees(topic: str, text: str) -> bool:
    """Reports whether the other ranks have the same text on a topic.

    If the texts differ, the result is false on at least one rank. With a process group, it does not wait, and compares
    with the first rank that called it. Without a process group, every rank must call it.
    """
    from torch import distributed

    if not distributed.is_initialized():
        return set(_session.all_gather(text)) == {text}
    return bool(
        distributed.distributed_c10d._get_default_store().compare_set(f"mobula/agreed/{topic}", "", text)
        == text.encode()
    )


def from_rank_zero(items: list[Any]) -> list[Any]:
    """Returns the items of rank 0 on every rank. Every rank must call it."""
    from torch import distributed

    if not distributed.is_initialized():
        return _session.broadcast_from_rank_zero(items)
    box = [items]
    distributed.broadcast_object_list(box, 0)
    return box[0]
