"""The row types of the state API."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, fields
from typing import Any, cast

__all__ = [
    "ActorState",
    "ClusterEventState",
    "DriverInfo",
    "JobState",
    "NodeState",
    "ObjectState",
    "PlacementGroupState",
    "RuntimeEnvState",
    "TaskState",
    "WorkerState",
]


@dataclass
class _Row:
    """A row, whose columns are available both as attributes and as items. An unknown value is None."""

    _UNFILLED = cast("tuple[str, ...]", ())
    """The columns of Ray for which Mobula has no values."""

    def __getitem__(self, column: str) -> Any:
        try:
            return getattr(self, column)
        except AttributeError:
            raise KeyError(column) from None

    def __iter__(self) -> Iterator[str]:
        return (column.name for column in fields(self))

    def get(self, column: str, default: Any = None) -> Any:
        """Returns a column, or the default when there is none of that name."""
        return getattr(self, column, default)

    def keys(self) -> list[str]:
        """Returns the names of the columns."""
        return list(self)

    @classmethod
    def list_columns(cls, detail: bool = True) -> list[str]:
        """Returns the names of the columns in their order. Rows have all columns even without ``detail``."""
        return [column.name for column in fields(cls)]

    @classmethod
    def columns(cls) -> set[str]:
        """Returns the names of the columns."""
        return set(cls.list_columns())

    def asdict(self) -> dict[str, Any]:
        """Returns the row as a dict."""
        return asdict(self)


@dataclass
class ActorState(_Row):
    """An actor. ``state`` is PENDING_CREATION, ALIVE, RESTARTING or DEAD.

    ``death_cause["actor_died_error_context"]["error_message"]`` says why a dead actor died.
    ``peak_memory_bytes`` and ``cpu_time_ms`` come from the node's samples, and are None before the first one.
    They do not count when rows are compared.
    """

    _UNFILLED = ("num_restarts_due_to_lineage_reconstruction",)

    actor_id: str
    class_name: str
    state: str
    job_id: str
    name: str
    node_id: str
    pid: int
    ray_namespace: str
    is_detached: bool
    num_restarts: int
    pending_calls: int
    death_cause: dict[str, Any] | None
    call_site: str
    start_time_ms: int
    end_time_ms: int
    repr_name: str | None = None
    required_resources: dict[str, float] | None = None
    placement_group_id: str | None = None
    serialized_runtime_env: str | None = None
    num_restarts_due_to_lineage_reconstruction: int = 0
    num_restarts_due_to_node_preemption: int = 0
    label_selector: dict[str, str] | None = None
    fallback_strategy: list[Any] | None = None
    peak_memory_bytes: int | None = field(default=None, compare=False)
    cpu_time_ms: int | None = field(default=None, compare=False)


@dataclass
class TaskState(_Row):
    """A task.

    ``state`` is PENDING_ARGS_AVAIL, PENDING_NODE_ASSIGNMENT, RUNNING, RUNNING_IN_RAY_GET, FINISHED or FAILED.

    ``events`` lists the task's states so far, each with its start time: ``{"state": …, "created_ms": …}``.
    ``peak_memory_bytes`` and ``cpu_time_ms`` come from the node's samples, so they may be None for a short task.
    They do not count when rows are compared.
    """

    _UNFILLED = ("profiling_data", "task_log_info", "is_debugger_paused")

    task_id: str
    attempt_number: int
    name: str
    state: str
    job_id: str
    actor_id: str | None
    type: str
    func_or_class_name: str
    worker_id: str | None
    worker_pid: int | None
    missing_args: int
    creation_time_ms: int
    error_message: str | None
    call_site: str
    node_id: str | None = None
    parent_task_id: str | None = None
    error_type: str | None = None
    language: str | None = None
    required_resources: dict[str, float] | None = None
    placement_group_id: str | None = None
    start_time_ms: int | None = None
    end_time_ms: int | None = None
    runtime_env_info: dict[str, Any] | None = None
    events: list[dict[str, Any]] | None = None
    profiling_data: dict[str, Any] | None = None
    task_log_info: dict[str, Any] | None = None
    is_debugger_paused: bool | None = None
    label_selector: dict[str, str] | None = None
    fallback_strategy: list[Any] | None = None
    peak_memory_bytes: int | None = field(default=None, compare=False)
    cpu_time_ms: int | None = field(default=None, compare=False)


@dataclass
class ObjectState(_Row):
    """An object.

    ``object_size`` is in bytes, or -1 if it is not known yet. ``task_status`` is PENDING, FINISHED or FAILED.
    """

    _UNFILLED = ("attempt_number",)

    object_id: str
    object_size: int
    task_status: str
    reference_type: str
    call_site: str
    type: str
    pid: int
    job_id: str
    holds: int
    pins: int
    ip: str = "127.0.0.1"
    attempt_number: int | None = None
    node_id: str | None = None


@dataclass
class NodeState(_Row):
    """A node. ``resources_total`` maps names to quantities."""

    node_id: str
    node_ip: str
    is_head_node: bool
    state: str
    node_name: str
    resources_total: dict[str, float]
    labels: dict[str, str]
    start_time_ms: int
    end_time_ms: int
    state_message: str | None = None


@dataclass
class WorkerState(_Row):
    """A worker process. ``exit_detail`` says why it exited.

    ``exit_type`` is INTENDED_SYSTEM_EXIT, INTENDED_USER_EXIT, USER_ERROR, SYSTEM_ERROR or NODE_OUT_OF_MEMORY.
    """

    _UNFILLED = ("worker_launched_time_ms", "debugger_port", "num_paused_threads")

    worker_id: str
    is_alive: bool
    worker_type: str
    state: str
    job_id: str
    pid: int
    language: str
    exit_detail: str | None
    start_time_ms: int
    end_time_ms: int
    exit_type: str | None = None
    node_id: str | None = None
    ip: str = "127.0.0.1"
    worker_launch_time_ms: int | None = None
    worker_launched_time_ms: int | None = None
    debugger_port: int | None = None
    num_paused_threads: int | None = None


@dataclass
class DriverInfo(_Row):
    """The process of a job's driver."""

    id: str
    node_ip_address: str
    pid: str


@dataclass
class JobState(_Row):
    """A job, which is the work of one driver. ``start_time`` and ``end_time`` are in milliseconds.

    ``type`` is DRIVER, or SUBMISSION once a submission has recorded this job as its driver.
    ``runtime_env`` is None unless the job's own driver asks.
    """

    _UNFILLED = ("error_type", "metadata", "driver_agent_http_address", "driver_exit_code")

    job_id: str
    status: str
    entrypoint: str
    namespace: str
    language: str
    driver_pid: int
    message: str | None
    start_time: int
    end_time: int
    driver_info: DriverInfo | None = None
    type: str = "DRIVER"
    submission_id: str | None = None
    error_type: str | None = None
    metadata: dict[str, str] | None = None
    runtime_env: dict[str, Any] | None = None
    driver_agent_http_address: str | None = None
    driver_node_id: str | None = None
    driver_exit_code: int | None = None


@dataclass
class PlacementGroupState(_Row):
    """A placement group. ``state`` is PENDING, CREATED or REMOVED."""

    _UNFILLED = ("topology_strategy", "topology_assignments")

    placement_group_id: str
    name: str
    state: str
    strategy: str
    bundles: list[dict[str, float]]
    stats: dict[str, str]
    creator_job_id: str | None = None
    is_detached: bool | None = None
    topology_strategy: dict[str, str] | None = None
    topology_assignments: dict[str, str] | None = None


@dataclass
class RuntimeEnvState(_Row):
    """A runtime environment of a running job. ``state`` is IDLE (not needed yet), BUILDING, READY or FAILED.

    ``creation_time_ms`` is the duration of its setup, or None if it needed none. ``ref_cnt`` is the number of workers
    that use it.
    """

    runtime_env: dict[str, Any]
    success: bool
    creation_time_ms: float | None
    node_id: str
    ref_cnt: int | None
    error: str | None
    state: str
    job_id: str


@dataclass
class ClusterEventState(_Row):
    """An event.

    ``severity`` is INFO, WARNING or ERROR. ``source_type`` is NODE, JOB, WORKER or ACTOR. ``time`` is in local time.
    """

    severity: str
    time: str
    source_type: str
    message: str
    event_id: str
    custom_fields: dict[str, Any] | None
