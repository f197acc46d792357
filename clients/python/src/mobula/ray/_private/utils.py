"""The commonly used parts of Ray's ``ray._private.utils``."""

from __future__ import annotations

import asyncio
from typing import Any

from mobula._machine import Machine

__all__ = [
    "binary_to_hex",
    "get_num_cpus",
    "get_or_create_event_loop",
    "get_system_memory",
    "get_used_memory",
    "hex_to_binary",
]


def hex_to_binary(hex_identifier: str) -> bytes:
    """Decodes a hexadecimal string."""
    return bytes.fromhex(hex_identifier)


def binary_to_hex(identifier: bytes) -> str:
    """Returns the hexadecimal digits of the bytes."""
    return identifier.hex()


def get_num_cpus(*_: Any, truncate: bool = True, **__: Any) -> Any:
    """Returns how many CPUs a node on this machine, or in this container, has by default.

    The result is an int unless ``truncate`` is false.
    """
    cpus = Machine().cpus()
    return int(cpus) if truncate else cpus


def get_system_memory(*_: Any, **__: Any) -> int:
    """Returns the memory of this machine or the limit of its container, in bytes."""
    return Machine().memory().total


def get_used_memory() -> int:
    """Returns the memory in use in bytes, without reclaimable caches."""
    return Machine().memory().used


def get_or_create_event_loop() -> asyncio.AbstractEventLoop:
    """Returns the running event loop. If there is none, it creates one for this thread."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        loop = asyncio.new_event_loop()
        asyncio.set_event_loop(loop)
        return loop
