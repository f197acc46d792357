"""Communication between the ranks of a group.

Every operation consists of exchanges. In an exchange, each rank offers an array to an actor, the group's hub, and names
the ranks whose arrays it needs. A large array is put into the object store, so the hub sees only its ref.
"""

from __future__ import annotations

import asyncio
from typing import Any

import mobula

INLINE_BYTES = 32 << 10
"""An array up to this size goes through the hub itself."""


def form(array: Any) -> str:
    """Returns the properties of an array that must be equal on all ranks."""
    return f"{array.dtype} {array.shape}"


class Hub:
    """The actor through which the ranks of a group exchange values."""

    def __init__(
        self, world_size: int, rank_of: dict[str, int], timeout: float, encrypt: bool, nccl: bool = False
    ) -> None:
        self._world_size = world_size
        self._nccl = nccl
        self._encrypt = encrypt
        self._timeout = timeout
        self._rank_of = rank_of  # actor id to rank, of a group that was declared from outside
        self._rounds: dict[int, tuple[dict[int, Any], asyncio.Event]] = {}
        self._left: dict[int, int] = {}
        self._mail: dict[tuple[int, int, int], asyncio.Future[Any]] = {}

    async def join(self, actor_id: str | None) -> tuple[int, float, bool, int | None]:
        """Returns the settings of a group, and the rank of an actor that was declared.

        The settings are the number of ranks, the timeout in seconds, and whether the group encrypts.
        """
        return self._world_size, self._timeout, self._encrypt, None if actor_id is None else self._rank_of.get(actor_id)

    async def allows_nccl(self) -> bool:
        """Reports whether the options of the group allow NCCL."""
        return self._nccl

    async def exchange(
        self, number: int, rank: int, call: tuple[str, str], offer: list[Any], sources: list[int]
    ) -> list[Any]:
        """Waits until all ranks have joined a round, and returns the requested offers.

        ``call`` describes the operation and its array.
        """
        timeout = self._timeout
        items, complete = self._rounds.setdefault(number, ({}, asyncio.Event()))
        if rank in items:
            raise ValueError(f"rank {rank} arrived twice at operation {number}: two processes have the same rank")
        items[rank] = call, offer[0]
        if len(items) == self._world_size:
            complete.set()
        try:
            async with asyncio.timeout(timeout):
                await complete.wait()
        except TimeoutError:
            missing = sorted(set(range(self._world_size)) - set(items))
            raise TimeoutError(f"ranks {missing} did not call {call[0]} within {timeout:g} s") from None
        self._left[number] = self._left.get(number, 0) + 1
        if self._left[number] == self._world_size:
            del self._left[number], self._rounds[number]
        for other, (theirs, _) in items.items():
            if theirs[0] != call[0]:
                raise ValueError(
                    f"rank {other} calls {theirs[0]}, but this rank calls {call[0]}: "
                    "all ranks must make the same calls in the same order"
                )
            if theirs[1] != call[1]:
                raise ValueError(
                    f"rank {other} has an array of {theirs[1]}, but this rank has one of {call[1]}: "
                    "they must be the same"
                )
        return [items[source][1] for source in sources]

    def _slot(self, key: tuple[int, int, int]) -> asyncio.Future[Any]:
        if key not in self._mail:
            self._mail[key] = asyncio.get_running_loop().create_future()
        return self._mail[key]

    async def send(self, source: int, target: int, number: int, item: Any) -> None:
        """Stores an item for another rank."""
        key = (source, target, number)
        if number == 0 and self._slot(key).done():  # A greeting is repeated after a timeout.
            del self._mail[key]
        self._slot(key).set_result(item)

    async def receive(self, source: int, target: int, number: int, timeout: float) -> Any:
        """Waits for an item from another rank, and removes it."""
        key = (source, target, number)
        try:
            item = await asyncio.wait_for(asyncio.shield(self._slot(key)), timeout)
        except TimeoutError:
            raise TimeoutError(f"rank {source} sent nothing to rank {target} within {timeout:g} s") from None
        del self._mail[key]
        return item


class Group:
    """A rank's side of a group."""

    def __init__(
        self, name: str, hub: Any, world_size: int, rank: int, timeout: float, encrypt: bool, nccl: bool | None = None
    ) -> None:
        self.name = name
        self._nccl = nccl  # None in a declared group, whose hub has the options
        self.timeout = timeout  # seconds
        self.encrypt = encrypt
        self.world_size = world_size
        self.rank = rank
        self._hub = hub
        self._rounds = 0
        self._call = "", ""
        self._sent: dict[int, int] = {}
        self._received: dict[int, int] = {}

    def begin(self, operation: str, array: Any) -> None:
        """Names the operation of the next exchanges. The hub checks that all ranks name the same operation."""
        self._call = operation, "" if array is None else form(array)

    def exchange(self, array: Any, sources: list[int]) -> list[Any]:
        """Offers an array, or None, and returns those of some ranks as read-only views."""
        offers = self._meet(mobula.put(array) if array is not None and array.nbytes > INLINE_BYTES else array, sources)
        stored = iter(mobula.get([offer for offer in offers if isinstance(offer, mobula.ObjectRef)]))
        return [next(stored) if isinstance(offer, mobula.ObjectRef) else offer for offer in offers]

    def share(self, value: Any) -> list[Any]:
        """Offers a small value, and returns the values of all ranks."""
        return self._meet(value, list(range(self.world_size)))

    def _meet(self, offer: Any, sources: list[int]) -> list[Any]:
        self._rounds += 1
        offers: list[Any] = mobula.get(self._hub.exchange.remote(self._rounds, self.rank, self._call, [offer], sources))
        return offers

    def send(self, value: Any, target: int) -> None:
        number = self._sent[target] = self._sent.get(target, 0) + 1
        mobula.get(self._hub.send.remote(self.rank, target, number, [mobula.put(value)]))

    def receive(self, source: int) -> Any:
        number = self._received[source] = self._received.get(source, 0) + 1
        (ref,) = mobula.get(self._hub.receive.remote(source, self.rank, number, self.timeout))
        return mobula.get(ref)

    def greet(self, peer: int, value: Any) -> Any:
        """Exchanges a small value with one rank, once for each pair.

        It uses the number 0, which `send` does not use.
        """
        mobula.get(self._hub.send.remote(self.rank, peer, 0, value))
        return mobula.get(self._hub.receive.remote(peer, self.rank, 0, self.timeout))

    def allows_nccl(self) -> bool:
        """Reports whether the options of the group allow NCCL."""
        return bool(mobula.get(self._hub.allows_nccl.remote())) if self._nccl is None else self._nccl

    def check_peer(self, rank: int, what: str) -> None:
        if not 0 <= rank < self.world_size:
            raise ValueError(f"{what} {rank} is not a rank of group {self.name!r}, which has {self.world_size}")
