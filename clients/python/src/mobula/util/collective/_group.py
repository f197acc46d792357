"""Communication between the ranks of a group through an actor, the group's hub.

In a round, each rank offers a value to the hub, and names the ranks whose values it needs. A large array is put into
the object store, so the hub sees only its ref.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import mobula
from mobula.exceptions import RayError, RayTaskError

INLINE_BYTES = 32 << 10
"""An array up to this size travels inside a message."""
_TRACE_SECONDS = 1
"""A failed operation waits this long for the hub to name the cause."""

Call = tuple[str, str]
"""The description of an operation, and the form of its array."""
_REFUSED = "refused"  # the operation of a refused call, which has the reason in place of the form
_Key = tuple[int, int]  # the number of an operation, and of a round within it


def form(array: Any) -> str:
    """Returns the properties of an array that must be equal on all ranks."""
    return f"{array.dtype} {array.shape}"


class RankFailedError(ConnectionError, TimeoutError):
    """A rank has failed during an operation. Through the object store, that is a timeout, so programs catch either."""


def as_from_hub(error: Exception) -> Exception:
    """Returns an error as a call of the hub would raise it, so that programs catch the same on every transport."""
    return RayTaskError("collective", f"{type(error).__name__}: {error}", error).as_instanceof_cause()


def refusal(rank: int, operation: str, error: Exception) -> str:
    """Returns the message that tells the other ranks why a rank's call was refused."""
    return f"the call of {operation} was refused on rank {rank}: {error}"


def check_calls(call: Call, calls: Sequence[Call]) -> None:
    """Raises ValueError unless the calls of all ranks are the same as this rank's call."""
    for operation, why in calls:
        if operation == _REFUSED:
            raise ValueError(why)
    for other, theirs in enumerate(calls):
        if theirs[0] != call[0]:
            raise ValueError(
                f"rank {other} calls {theirs[0]}, but this rank calls {call[0]}: "
                "all ranks must make the same calls in the same order"
            )
        if theirs[1] != call[1]:
            raise ValueError(
                f"rank {other} has an array of {theirs[1]}, but this rank has one of {call[1]}: they must be the same"
            )


class Answer(NamedTuple):
    """The outcome of a round for one rank."""

    offers: list[Any]
    late: bool  # whether some rank had timed out before the last rank arrived


def collect(answer: Any) -> Answer:
    """Waits for the ref that `Group.offer` has returned, and raises the round's error if it has one."""
    outcome: Answer | Exception = mobula.get(answer)
    if isinstance(outcome, Exception):
        raise as_from_hub(outcome)
    return outcome


class _Arrival(NamedTuple):
    call: Call
    offer: Any
    released: asyncio.Event


@dataclass(slots=True)
class _Round:
    arrivals: dict[int, _Arrival] = field(default_factory=dict)  # by rank
    late: bool = False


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
        self._rounds: dict[_Key, _Round] = {}  # those that still lack a rank
        self._faults: dict[int, tuple[int, int, bool]] = {}  # by rank: the arguments of its last call of `trace`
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
        self, key: _Key, rank: int, call: Call, offer: list[Any], sources: list[int], waited: float
    ) -> Answer | Exception | None:
        """Waits until all ranks have joined a round, and returns the requested offers.

        ``waited`` is the part of the timeout that has already passed. A rank that withdraws never reads the result, so
        an error is returned instead of raised, which would print a warning.
        """
        current = self._rounds.setdefault(key, _Round())
        arrivals = current.arrivals
        if rank in arrivals:
            return ValueError(f"rank {rank} arrived twice at operation {key[0]}: two processes have the same rank")
        arrivals[rank] = _Arrival(call, offer[0], released := asyncio.Event())
        if len(arrivals) == self._world_size:
            del self._rounds[key]
            for arrival in arrivals.values():
                arrival.released.set()
        try:
            async with asyncio.timeout(self._timeout - waited):
                await released.wait()
        except TimeoutError:
            if missing := sorted(set(range(self._world_size)) - set(arrivals)):
                current.late = True
                return TimeoutError(f"ranks {missing} did not call {call[0]} within {self._timeout:g} s")
        if len(arrivals) < self._world_size:
            return None  # The rank has withdrawn.
        try:
            check_calls(call, [arrivals[other].call for other in range(self._world_size)])
        except ValueError as e:
            return e
        return Answer([arrivals[source].offer for source in sources], current.late)

    async def withdraw(self, key: _Key, rank: int) -> None:
        """Takes a rank out of a round that still lacks other ranks."""
        current = self._rounds.get(key)
        if current is not None and rank in current.arrivals:
            current.arrivals.pop(rank).released.set()
            if not current.arrivals:
                del self._rounds[key]

    async def trace(self, rank: int, operation: int, peer: int, silent: bool) -> tuple[int, bool]:
        """Records that a rank has lost its peer, and returns the rank that failed first, and whether it was silent.

        A rank calls this before it closes its own links, so the records lead from each rank to the first failure.
        """
        self._faults[rank] = operation, peer, silent
        if silent:
            await asyncio.sleep(_TRACE_SECONDS / 2)  # The other ranks time out at about the same time.
        for _ in range(self._world_size):  # The two ends of a link may name each other.
            if peer not in self._faults or self._faults[peer][0] != operation or self._faults[peer][1] == rank:
                break
            _, peer, silent = self._faults[peer]
        return peer, silent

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
        self.operations = 0  # the number of the current operation
        self.call: Call = "", ""
        self._rounds = 0  # of the current operation
        self._sent: dict[int, int] = {}
        self._received: dict[int, int] = {}

    def begin(self, operation: str, array: Any) -> None:
        """Starts an operation. In each of its rounds, the hub checks that all ranks have named the same operation."""
        self.call = operation, "" if array is None else form(array)
        self.operations += 1
        self._rounds = 0

    def offer(self, value: Any, waited: float = 0) -> Any:
        """Offers a small value in the operation's first round, and returns a ref to pass to `collect`."""
        everyone = list(range(self.world_size))
        return self._hub.exchange.remote((self.operations, 0), self.rank, self.call, [value], everyone, waited)

    def refuse(self, operation: str, error: Exception) -> None:
        """Makes the next operation fail on the other ranks, without waiting for them."""
        self.begin(_REFUSED, None)
        self.call = _REFUSED, refusal(self.rank, operation, error)
        self.offer(None, waited=self.timeout)  # The hub keeps the offer of a rank that has timed out.

    def withdraw(self) -> None:
        """Takes back what `offer` has offered, without waiting for the hub."""
        self._hub.withdraw.remote((self.operations, 0), self.rank)

    def failure(self, peer: int, silent: bool) -> Exception:
        """Returns the error of an operation in which a peer has closed its link or fallen silent."""
        with contextlib.suppress(RayError):  # The hub may have failed together with that rank.
            cause = self._hub.trace.remote(self.rank, self.operations, peer, silent)
            peer, silent = mobula.get(cause, timeout=_TRACE_SECONDS)
        if silent:
            return as_from_hub(TimeoutError(f"rank {peer} made no progress for {self.timeout:g} s"))
        return as_from_hub(
            RankFailedError(f"rank {peer} failed during the operation, so the array may be partly overwritten")
        )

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
        key = self.operations, self._rounds
        return collect(self._hub.exchange.remote(key, self.rank, self.call, [offer], sources, 0)).offers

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
