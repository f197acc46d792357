"""Tells the autoscaler about work that a library holds back for lack of nodes.

Work that has been submitted is demand already, and must not be stated too. So a library lowers its statement before it
submits the work. Each run has its own key in the control plane. The key expires 15 seconds after its last write, so a
killed driver keeps no node.
"""

from __future__ import annotations

import contextlib
import json
import secrets
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from mobula._calls.options import UNITS, units
from mobula._gen import session_pb2
from mobula._library_api.capacity import NAMESPACE, QUERY_TIMEOUT_S, Capacity, Machine
from mobula._session.process import session
from mobula.exceptions import RayError

COUNT_MAX = 100_000
"""The greatest count that the cluster accepts."""
_RENEW_S = 3.0
_POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class Need:
    """Some equal tasks or actors with one bundle each, or some equal placement groups.

    There is a selector for each bundle, or none.
    """

    bundles: Sequence[Mapping[str, float]]
    count: int = 1
    selectors: Sequence[Mapping[str, str]] = ()
    strategy: str = "PACK"

    def __str__(self) -> str:
        shapes = Counter(
            ", ".join(f"{name} {amount:g}" for name, amount in bundle.items() if amount) for bundle in self.bundles
        )
        return " and ".join(f"{count * self.count} x {{{shape}}}" for shape, count in shapes.items())

    def _pairs(self) -> list[tuple[Mapping[str, float], Mapping[str, str]]]:
        return list(zip(self.bundles, self.selectors or [{}] * len(self.bundles), strict=True))

    def candidates(self, capacity: Capacity) -> list[Machine]:
        """Returns one addable node of each group that could hold a bundle."""
        kinds = {id(machine): machine for machine in capacity.addable}.values()
        return [machine for machine in kinds if any(machine.room(*pair) for pair in self._pairs())]

    def encode(self) -> dict[str, object]:
        """Returns the message Demand in protobuf JSON."""
        count = min(self.count, COUNT_MAX)
        rows = Counter((_units(bundle), tuple(selector.items())) for bundle, selector in self._pairs())
        bundles = [
            {"resources": dict(resources), "labelSelector": dict(selector), "count": n}
            for (resources, selector), n in rows.items()
        ]
        if len(self.bundles) > 1:
            return {"bundles": bundles, "strategy": f"PLACEMENT_GROUP_STRATEGY_{self.strategy}", "count": count}
        resources = dict(_units(self.bundles[0]))
        if 0 < (gpu := resources.get("GPU", 0)) < UNITS and count > 1:
            resources["GPU"] = UNITS // (UNITS // gpu)  # The rests of several devices do not add up.
        return {**bundles[0], "resources": resources, "count": count}


def _units(bundle: Mapping[str, float]) -> tuple[tuple[str, int], ...]:
    """Converts amounts to units. It leaves out the names of nodes, which the autoscaler does not know as resources."""
    return tuple(
        (name, int(x) if name == "memory" else units(x))
        for name, x in bundle.items()
        if x and not name.startswith("node:")
    )


def other_nodes(node_ids: Iterable[str]) -> dict[str, str]:
    """Returns a selector that excludes some nodes."""
    return {"ray.io/node-id": f"!in({','.join(sorted(set(node_ids)))})"}


def launch_failure(candidates: Sequence[Machine]) -> str:
    """Says why none of some addable nodes can be launched at present, or returns an empty string."""
    return candidates[0].failure if candidates and all(machine.failure for machine in candidates) else ""


def notice(needs: Sequence[Need], capacity: Capacity) -> str:
    """Says what the autoscaler adds nodes for. Returns an empty string if it can add none."""
    if helped := [str(need) for need in needs if need.candidates(capacity)]:
        return f"the autoscaler is adding nodes for {' and '.join(helped)}; `mobula status` shows its progress"
    return ""


class NodeDemand:
    """The demand of one run.

    With the name of a library, it tells the user when nodes are first added and when their launches fail.
    """

    def __init__(self, library: str = "", *, key: str = "") -> None:
        self._library = library
        self._session = session()
        self._key = f"demand/{key or secrets.token_hex(8)}"
        self._announced = self._warned = False
        self._lock = threading.RLock()  # guards the fields below, and orders the writes
        self._needs: list[Need] = []
        self._written_at = 0.0

    def state(self, needs: Iterable[Need], capacity: Capacity) -> None:
        """Replaces the demand.

        The caller must repeat the call every few seconds, or use `renewed`. Without an autoscaler it does nothing.
        """
        wanted = [need for need in needs if need.count > 0 and need.bundles and capacity.groups]
        if self._write(wanted) and self._library:
            if not self._announced and (text := notice(wanted, capacity)):
                self._announced = True
                self._say(text)
            if not self._warned and (
                failure := next(filter(None, (launch_failure(need.candidates(capacity)) for need in wanted)), "")
            ):
                self._warned = True
                self._say(f"the autoscaler cannot add a node at present, and keeps trying: {failure}")

    def withdraw(self) -> None:
        """Withdraws the demand."""
        self._write([])

    def wait(self, needs: Sequence[Need], must_wait: Callable[[Capacity], bool]) -> Capacity:
        """States a demand for as long as a condition holds, and returns the capacity after that.

        The condition may raise to give up.
        """
        try:
            while must_wait(capacity := Capacity.read()):
                self.state(needs, capacity)
                time.sleep(_POLL_S)
        finally:
            self.withdraw()
        return capacity

    @contextlib.contextmanager
    def renewed(self) -> Iterator[None]:
        """Renews the demand from a thread, for a caller that blocks. Withdraws the demand at the end."""
        done = threading.Event()

        def renew() -> None:
            while not done.wait(_RENEW_S):
                with self._lock:
                    self._write(self._needs)

        thread = threading.Thread(target=renew, name="mobula-node-demand", daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
            self.withdraw()

    def _say(self, text: str) -> None:
        print(f"mobula.{self._library}: {text}", file=sys.stderr, flush=True)

    def _write(self, needs: list[Need]) -> bool:
        """Writes the key if the demand has changed or must be renewed, and reports whether that was so."""
        with self._lock:
            if needs == self._needs and (not needs or time.monotonic() - self._written_at < _RENEW_S):
                return False
            write = session_pb2.KeyValue(op=session_pb2.KeyValue.OP_DELETE, namespace=NAMESPACE, key=self._key)
            if needs:
                write.op, write.value = (
                    write.OP_PUT,
                    json.dumps({"version": 1, "bundles": [need.encode() for need in needs]}).encode(),
                )
            self._needs = needs
            # The next renewal repeats a write, and a key that is not deleted expires.
            with contextlib.suppress(RayError, TimeoutError):
                self._session.queries.ask(session_pb2.Query(key_value=write), timeout=QUERY_TIMEOUT_S)
            self._written_at = time.monotonic()
            return True
