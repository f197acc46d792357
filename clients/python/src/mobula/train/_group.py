"""A group of workers that start and stop together."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast

import mobula
from mobula import ObjectRef
from mobula._library_api.display_names import name_calls, name_output, named_class
from mobula._library_api.runtime import current, visible_gpus
from mobula.air import Checkpoint, Context
from mobula.air import _session as sessions
from mobula.air._trial_label import trial_label
from mobula.exceptions import RayError
from mobula.train import _deadline, _errors, _health
from mobula.train._backend import BackendConfig
from mobula.train._network import listen, local_address
from mobula.train._reservation import Reservation
from mobula.train._session import Event, Session
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

if TYPE_CHECKING:
    from mobula.data import DataIterator

T = TypeVar("T")

LOOPBACK = "127.0.0.1"
_GRACE_S = 1.0
"""How long to wait for the failures of other ranks after the first failure."""


class _Place(NamedTuple):
    """Where a worker runs."""

    node: str
    gpus: list[str]
    visible: list[str]


def _place() -> _Place:
    return _Place(
        mobula.get_runtime_context().get_node_id(), [str(gpu) for gpu in mobula.get_gpu_ids()], visible_gpus()
    )


def _sharing_gpus(runtime_env: Any, group_id: str, first_bundle: int) -> dict[str, Any]:
    """Returns a runtime environment with which each worker starts with the GPUs of all workers on its node."""
    env = dict(runtime_env or {})
    return {**env, "env_vars": {**(env.get("env_vars") or {}), "MOBULA_SHARED_GPUS": f"{group_id}:{first_bundle}"}}


def _gpu_order(places: Sequence[_Place]) -> list[str]:
    """Returns the GPUs of the workers of one node.

    They are in the order of the device numbers that they have in a worker that sees all of them.
    """
    gpus = {gpu for place in places for gpu in place.gpus}
    return places[0].visible if gpus == set(places[0].visible) else sorted(gpus, key=lambda gpu: (len(gpu), gpu))


def _free_port(host: str) -> int:
    with listen(host) as listener:
        return int(listener.getsockname()[1])


def _rendezvous(group: WorkerGroup, ranks: Mapping[str, int]) -> dict[str, dict[str, str]]:
    """Returns the variables by which ranks find each other, by node.

    ``ranks`` has the first rank of each node, in order.
    """
    known = {node["NodeID"]: node["NodeManagerAddress"] for node in mobula.nodes()}
    advertised = {node: known[node] for node in ranks}
    first = next(iter(ranks))
    master = advertised[first]
    other = next((address for address in advertised.values() if address != master), None)
    if other is None:
        own = dict.fromkeys(ranks, LOOPBACK)
    else:
        asked = [
            group.execute_single_async(ranks[node], local_address, at, other if at == master else master)
            for node, at in advertised.items()
        ]
        own = dict(zip(ranks, gather(asked, list(ranks.values())), strict=True))
    port = group.execute_single(0, _free_port, own[first])
    # Rank 0 listens at MASTER_ADDR, so on its machine the variable is the local address.
    return {
        node: {"MASTER_ADDR": own[first] if at == master else master, "MASTER_PORT": str(port), "NODE_ADDR": own[node]}
        for node, at in advertised.items()
    }


class TrainWorker:
    """The actor of one rank."""

    def join(self, context: Context, environment: Mapping[str, str]) -> None:
        """Assigns a rank to this worker for the life of the process."""
        os.environ.update(environment)
        if (task := current.get()) is not None:
            name_output(task.display_name)
        self._session = Session(context)
        self._entered = contextlib.ExitStack()
        self._entered.enter_context(sessions.using(self._session))

    def execute(self, function: Callable[..., T], /, *args: object, **kwargs: object) -> T:
        """Calls a function."""
        return function(*args, **kwargs)

    def begin(
        self, function: Callable[[], object], checkpoint: Checkpoint | None, shards: Mapping[str, DataIterator]
    ) -> Event:
        """Runs the training function up to its first event."""
        self._session.checkpoint = checkpoint
        self._session.shards = shards
        return self._session.begin(function)

    def advance(self, answer: object) -> Event:
        """Runs the training function up to its next event."""
        return self._session.advance(answer)

    def ping(self) -> None:
        """Shows that the process answers."""


@functools.cache
def _worker_class(imports: tuple[str, ...], answers_pings: bool = False) -> Any:
    """Returns the actor class for workers that share one import of these packages."""
    remote: Any = mobula.remote(concurrency_groups={_health.GROUP: 1}) if answers_pings else mobula.remote
    actor: Any = remote(TrainWorker)
    actor._code.imports = imports
    return actor


class WorkerGroup:
    """The workers of a training run, by rank. Workers on the same node have consecutive ranks."""

    def __init__(self, config: BackendConfig) -> None:
        self.workers: list[Any] = []
        self.node_ids: list[str] = []
        self._config = config
        self._health: _health.HealthCheck | None = None
        self._backend = config.backend_cls()

    @classmethod
    @contextlib.contextmanager
    def start(
        cls, reservation: Reservation, config: BackendConfig, context: Context, runtime_env: object = None
    ) -> Iterator[WorkerGroup]:
        """Returns a context manager that starts a group and sets up the backend, and kills the group on exit.

        Raises WorkerGroupError.
        """
        with cls._start("TrainWorker", reservation, config, context, runtime_env) as group:
            yield group

    @classmethod
    @contextlib.contextmanager
    def _start(
        cls, name: str, reservation: Reservation, config: BackendConfig, context: Context, runtime_env: object
    ) -> Iterator[WorkerGroup]:
        """Like `start`, but the workers are shown under ``name``."""
        group = cls(config)
        bundles = reservation.group.bundle_specs
        first = len(bundles) - reservation.size
        if group._backend.share_cuda_visible_devices and bundles[first].get("GPU"):
            runtime_env = _sharing_gpus(runtime_env, reservation.group.id.hex(), first)
        health_s = _health.timeout_s()
        # The attribute is not inherited, because a subclass may need to change settings before the import.
        actor = _worker_class(vars(type(group._backend)).get("_first_imports", ()), health_s is not None)
        actor = cast(Any, named_class(actor, name))
        try:
            for index in range(first, len(bundles)):
                others = dict(bundles[index])
                options = {
                    "num_cpus": others.pop("CPU", 0),
                    "num_gpus": others.pop("GPU", None),
                    "memory": others.pop("memory", None),
                }
                strategy = PlacementGroupSchedulingStrategy(
                    reservation.group, index, placement_group_capture_child_tasks=False
                )
                group.workers.append(
                    actor.options(
                        **options, resources=others, scheduling_strategy=strategy, runtime_env=runtime_env
                    ).remote()
                )
            group._assign_ranks(context, name)
            group._backend.on_start(group, config)
            group._backend.on_training_start(group, config)
            group._health = None if health_s is None else _health.HealthCheck(group.workers, health_s)
            yield group
        finally:
            for worker in group.workers if mobula.is_initialized() else ():
                mobula.kill(worker)

    def _assign_ranks(self, context: Context, label: str) -> None:
        if context.trial_id != context.experiment_name:
            label = f"{label} {trial_label(context)}"
        nodes: dict[str, list[tuple[Any, _Place]]] = {}
        for worker, place in zip(self.workers, self.execute(_place), strict=True):
            nodes.setdefault(place.node, []).append((worker, place))
        gpus = {node: _gpu_order([place for _, place in local]) for node, local in nodes.items()}
        for local in nodes.values():
            # Frameworks use LOCAL_RANK as the device number.
            local.sort(key=lambda entry: [gpus[entry[1].node].index(gpu) for gpu in entry[1].gpus])
        self.workers = [worker for local in nodes.values() for worker, _ in local]
        self.node_ids = [node for node, local in nodes.items() for _ in local]
        addresses = _rendezvous(self, {node: self.workers.index(local[0][0]) for node, local in nodes.items()})
        joined: list[ObjectRef[None]] = []
        for node_rank, (node, local) in enumerate(nodes.items()):
            of_node = addresses[node]
            if (
                self._backend.share_cuda_visible_devices
                and gpus[node]
                and any(place.visible != gpus[node] for _, place in local)
            ):
                # A node of an earlier version ignores MOBULA_SHARED_GPUS.
                of_node["CUDA_VISIBLE_DEVICES"] = ",".join(gpus[node])
            for local_rank, (worker, _) in enumerate(local):
                ranks: dict[str, Any] = {
                    "world_size": len(self),
                    "local_world_size": len(local),
                    "local_rank": local_rank,
                    "node_rank": node_rank,
                }
                environment = {
                    **of_node,
                    "RANK": str(len(joined)),
                    **{name.upper(): str(number) for name, number in ranks.items()},
                }
                name_calls(worker, f"{label} rank={len(joined)}")
                joined.append(
                    worker.join.remote(dataclasses.replace(context, world_rank=len(joined), **ranks), environment)
                )
        gather(joined)

    def finish(self) -> None:
        """Makes the backend disconnect the workers."""
        self._backend.on_shutdown(self, self._config)

    def __len__(self) -> int:
        return len(self.workers)

    def execute(self, function: Callable[..., T], /, *args: object, **kwargs: object) -> list[T]:
        """Calls a function on all workers at once, and returns the results by rank. Raises WorkerGroupError."""
        return gather(self.execute_async(function, *args, **kwargs))

    def execute_async(self, function: Callable[..., T], /, *args: object, **kwargs: object) -> list[ObjectRef[T]]:
        """Starts a function on all workers."""
        return [self.execute_single_async(rank, function, *args, **kwargs) for rank in range(len(self))]

    def execute_single(self, rank: int, function: Callable[..., T], /, *args: object, **kwargs: object) -> T:
        """Calls a function on one worker. Raises WorkerGroupError."""
        return gather([self.execute_single_async(rank, function, *args, **kwargs)], [rank])[0]

    def execute_single_async(
        self, rank: int, function: Callable[..., T], /, *args: object, **kwargs: object
    ) -> ObjectRef[T]:
        """Starts a function on one worker."""
        ref: ObjectRef[T] = self.workers[rank].execute.remote(function, *args, **kwargs)
        return ref


def gather(
    refs: Sequence[ObjectRef[T]], ranks: Sequence[int] = (), health: _health.HealthCheck | None = None
) -> list[T]:
    """Returns the results of one call on each worker, or on the workers of ``ranks``.

    Raises WorkerGroupError soon after one worker has failed, because the others may wait for it for ever. Raises
    TrainingFailedError if some ranks wait too long in a collective call that the others do not make. With ``health``, a
    worker that does not answer counts as failed too.
    """
    pending = dict(zip(refs, ranks or range(len(refs)), strict=True))
    values: dict[int, T] = {}
    failures: dict[int, BaseException] = {}
    grace_end = float("inf")
    meeting: tuple[str, _deadline.Deadline] | None = None
    try:
        while pending and time.monotonic() < grace_end:
            ready, _ = mobula.wait(list(pending), timeout=_GRACE_S)
            if not ready and health and not failures and (failures := health.failures(pending.values())):
                break
            if not ready and meeting and not failures:
                meeting[1].check(
                    f"ranks {list(pending.values())} to call {meeting[0]}, as every rank must; "
                    f"ranks {sorted(values)} have"
                )
            for ref in ready:
                rank = pending.pop(ref)
                try:
                    values[rank] = value = mobula.get(ref)
                except RayError as error:
                    failures[rank] = error
                    grace_end = min(grace_end, time.monotonic() + _GRACE_S)
                    continue
                if meeting is None and isinstance(value, Event) and value.kind != "the end":
                    meeting = value.kind, _deadline.Deadline(_deadline.MEETING, quiet_s=60)
    finally:
        for ref in pending:
            # Their workers are about to be killed. This keeps that from being printed as an unhandled error.
            ref.future()
    if failures:
        raise _errors.of_workers(failures)
    return [values[rank] for rank in sorted(values)]
