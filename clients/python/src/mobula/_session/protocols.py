"""The interfaces of the objects that higher layers store in `process`. Only type checkers import this module."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NoReturn, Protocol

if TYPE_CHECKING:
    from mobula._gen import session_pb2, task_pb2
    from mobula._session.process import Task


class Span(Protocol):
    """A trace span that has started. `_calls.tracing` implements it."""

    @property
    def traceparent(self) -> str: ...
    @property
    def tracestate(self) -> str: ...
    def end(self, error: BaseException | None = None, task_id: bytes = b"") -> None: ...


class Tracer(Protocol):
    """Creates the spans of a process. `_calls.tracing` implements it."""

    def set_process(self, node_id: bytes, job_id: bytes, worker_id: bytes = b"") -> None: ...
    def submit(self, function: str, task: Task | None, name: str = "") -> Span: ...
    def run(self, execute: session_pb2.Execute, task: Task) -> Span: ...
    def close(self) -> None: ...


class Worker(Protocol):
    """The state of a worker process. `_worker.worker` implements it."""

    worker_id: bytes
    actor_id: bytes
    actor_name: str
    actor_repr: str
    actor_template: task_pb2.Template | None
    incarnation: int
    is_async: bool
    warned: bool

    def sole_task(self) -> Task | None: ...
    def own_handle(self) -> Any: ...
    def assigned_resources(self) -> dict[str, float]: ...
    def runtime_env(self) -> dict[str, Any]: ...
    def gpu_ids(self) -> list[int | str]: ...
    def exit_actor(self) -> NoReturn: ...
    def end_actor(self) -> None: ...
    def drop_actor(self) -> None: ...
