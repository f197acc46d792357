"""The processes of an experiment: whether there is room for another, and what each is being waited for.

The work with one process is a generator that yields calls and is sent their results, so that it reads from top to
bottom while many go on at once.
"""

from __future__ import annotations

import contextlib
import functools
import math
import time
from collections import Counter
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias

import mobula
from mobula._library_api import slow_imports
from mobula._library_api.capacity import Capacity, Machine, total
from mobula._library_api.display_names import named_class
from mobula._library_api.node_demand import COUNT_MAX, Need, NodeDemand
from mobula.air import PlacementGroupFactory
from mobula.exceptions import RayError
from mobula.tune._errors import TuneError
from mobula.tune._host import TrialHost
from mobula.util.placement_group import PlacementGroup, placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

Steps: TypeAlias = Generator[mobula.ObjectRef[Any], Any, None]

_NODES_S = 1.0
"""How long the list of nodes is believed."""
_SLACK = 1e-6
_WEIGHTLESS_PER_CPU = 4
"""Trials that ask for nothing would all start at once: so many do for each CPU, unless max_concurrent_trials says how
many.
"""


class CallError(Exception):
    """Is thrown into a generator whose call has failed.

    It sets the failures of trials apart from those of code in the driver.
    """

    def __init__(self, error: BaseException) -> None:
        self.error = error


@dataclass(eq=False, slots=True)
class Process:
    """An actor of TrialHost and what it holds."""

    host: Any
    resources: PlacementGroupFactory
    group: PlacementGroup | None
    deadline: float = math.inf
    """When it is killed if a call of it is still waited for, by the monotonic clock."""
    killed: bool = False

    def allow(self, seconds: float) -> None:
        """Sets the deadline."""
        self.deadline = time.monotonic() + seconds

    def kill(self) -> None:
        """Ends the process at once."""
        self.killed = True
        self.deadline = math.inf
        if mobula.is_initialized():
            mobula.kill(self.host)


@functools.cache
def _host_class(imports: tuple[str, ...]) -> Any:
    actor: Any = mobula.remote(TrialHost)
    actor._code.imports = imports
    return actor


def imports_for(trainable: object) -> tuple[str, ...]:
    """Returns the packages for which the processes of trials wait.

    They wait only if they cannot use the packages that are preloaded anyway.
    """
    # set by with_parameters and with_resources
    while (inner := getattr(trainable, "__dict__", {}).get("_unwrapped")) is not None:
        trainable = inner
    imports = slow_imports.predict(trainable)
    return imports if slow_imports.NO_OTHERS in imports else ()


def _fits(needed: Mapping[str, float], there: Mapping[str, float]) -> bool:
    return all(amount <= there.get(name, 0) + _SLACK for name, amount in needed.items())


def _amounts(names: Mapping[str, float], amounts: Mapping[str, float]) -> str:
    return " and ".join(f"{amounts.get(name, 0):g} {name}" for name in names)


def _obstacle(resources: PlacementGroupFactory, nodes: Sequence[Machine]) -> str:
    """Says why a trial would not fit on some nodes alone, or returns an empty string."""
    needed = resources.required_resources
    if not _fits(needed, there := total(nodes)):
        return (
            f"a trial needs {_amounts(needed, needed)}, but {'this node' if len(nodes) == 1 else 'the cluster'} has "
            f"{_amounts(needed, there)}"
        )
    for bundle in [needed] if resources.strategy == "STRICT_PACK" else resources.bundles:
        if not any(_fits(bundle, node.resources) for node in nodes):
            return f"a trial needs {_amounts(bundle, bundle)} on one node, but no node has that much"
    for shape, count in Counter(tuple(sorted(bundle.items())) for bundle in resources.bundles).items():
        if (
            count > 1
            and any((each := dict(shape)).values())
            and (room := sum(node.room(each) for node in nodes)) < count
        ):
            return f"a trial needs {count} bundles of {_amounts(each, each)}, but the nodes have room for {room}"
    if resources.strategy == "STRICT_SPREAD" and len(resources.bundles) > len(nodes):
        return f"a trial needs {len(resources.bundles)} nodes, but the cluster has {len(nodes)}"
    return ""


class Pool:
    """Starts processes while the cluster has room for them, and runs the generators that work with them."""

    def __init__(
        self, name: str, most: int | None, runtime_env: Mapping[str, object] | None, imports: tuple[str, ...]
    ) -> None:
        self._name = name
        self._most = most
        self._runtime_env = runtime_env
        self._class: Any = named_class(_host_class(imports), name)
        self._processes: set[Process] = set()
        self._held: dict[str, float] = {}
        self._calls: dict[mobula.ObjectRef[Any], tuple[Process, Steps]] = {}
        self._capacity = Capacity([], {})
        self._demand = NodeDemand("tune")
        self.refused: PlacementGroupFactory | None = None
        """What a trial needed that has found no room since the last call of `ask_for_nodes`."""
        self._listed = -math.inf

    @property
    def busy(self) -> bool:
        """Whether any call is being waited for."""
        return bool(self._calls)

    def ask_for_nodes(self, waiting: float) -> None:
        """Reads the nodes, and tells the autoscaler how many of the waiting trials they cannot hold.

        It precedes each search for room.
        """
        if time.monotonic() - self._listed > _NODES_S:
            self._capacity = Capacity.read()
            self._listed = time.monotonic()
            needs = []
            if (trial := self.refused) is not None:
                count = int(min(waiting, self._room(trial, self._capacity.possible))) - self._room(
                    trial, self._capacity.present
                )
                needs.append(Need(trial.bundles, count, trial.bundle_label_selector or (), trial.strategy))
            self._demand.state(needs, self._capacity)
        self.refused = None

    def has_room(self, resources: PlacementGroupFactory) -> bool:
        """Reports whether a trial fits beside those that run.

        Raises TuneError if it would not fit alone, even on nodes that can be added.
        """
        capacity = self._capacity
        if self._room(resources, capacity.present) > 0:
            return True
        if _obstacle(resources, capacity.present) and (obstacle := _obstacle(resources, capacity.possible)):
            raise TuneError(obstacle + capacity.at_most)
        self.refused = resources
        return False

    def _room(self, resources: PlacementGroupFactory, nodes: Sequence[Machine]) -> int:
        """Returns how many more trials may run on some nodes."""
        if _obstacle(resources, nodes):
            return 0
        needed = resources.required_resources
        there = total(nodes)
        most = self._most or (COUNT_MAX if needed else math.ceil(max(1, there.get("CPU", 0)) * _WEIGHTLESS_PER_CPU))
        fitting = (
            int((there.get(name, 0) + _SLACK - self._held.get(name, 0)) / amount) for name, amount in needed.items()
        )
        return max(0, min([most - len(self._processes), *fitting]))

    def open(self, resources: PlacementGroupFactory) -> Process:
        """Starts a process.

        One that has bundles beside its own gets a placement group, in which its tasks and actors run too.
        """
        own = {} if resources.head_bundle_is_empty else dict(resources.bundles[0])
        options: dict[str, object] = {"num_cpus": own.pop("CPU", 0)}
        options.update(
            {option: own.pop(name) for name, option in (("GPU", "num_gpus"), ("memory", "memory")) if name in own}
        )
        group = None
        if len(resources.bundles) + resources.head_bundle_is_empty > 1:
            group = placement_group(
                resources.bundles, resources.strategy, bundle_label_selector=resources.bundle_label_selector
            )
            options["scheduling_strategy"] = PlacementGroupSchedulingStrategy(
                group, 0, placement_group_capture_child_tasks=True
            )
        elif resources.bundle_label_selector:
            options["label_selector"] = resources.bundle_label_selector[0]
        try:
            host = self._class.options(resources=own, runtime_env=self._runtime_env, **options).remote(self._name)
        except BaseException:
            if group is not None:
                remove_placement_group(group)
            raise
        process = Process(host, resources, group)
        self._processes.add(process)
        self._count(resources, 1)
        return process

    def release(self, process: Process) -> None:
        """Lets go of a process, which then ends in order, and of what it holds."""
        self._processes.remove(process)
        self._count(process.resources, -1)
        process.host = None
        if process.group is not None:
            remove_placement_group(process.group)

    def _count(self, resources: PlacementGroupFactory, factor: int) -> None:
        for name, amount in resources.required_resources.items():
            self._held[name] = self._held.get(name, 0) + factor * amount

    def run(self, process: Process, steps: Steps) -> None:
        """Runs a generator to its first call."""
        self._calls[next(steps)] = process, steps

    def turn(self, timeout: float) -> None:
        """Waits for one call, and runs its generator to the next.

        Of those that are done the oldest is taken, so no trial is passed over.
        """
        now = time.monotonic()
        for call, (process, _) in self._calls.items():
            if now > process.deadline and not mobula.wait([call], timeout=0)[0]:
                process.kill()
        for call in mobula.wait(list(self._calls), timeout=timeout)[0]:
            process, steps = self._calls.pop(call)
            try:
                resume = functools.partial(steps.send, mobula.get(call))
            except RayError as e:
                resume = functools.partial(steps.throw, CallError(BaseException.with_traceback(e, None)))
            with contextlib.suppress(StopIteration):
                self._calls[resume()] = process, steps

    def close(self) -> None:
        """Kills what still runs."""
        self._demand.withdraw()
        for process in list(self._processes):
            with contextlib.suppress(RayError):  # the node is gone, and the process with it
                process.kill()
                self.release(process)
        while self._calls:
            call, (_, steps) = self._calls.popitem()
            steps.close()
            with contextlib.suppress(RayError):
                # so that it writes no more, and its error is not shown as one that nobody handled
                mobula.get(call, timeout=1)
