"""What the libraries ask of the process that they run in."""

from __future__ import annotations

import importlib
import os
import weakref
from collections.abc import Callable
from functools import partial
from types import CodeType, SimpleNamespace
from typing import Any, cast

import cloudpickle

import mobula
from mobula import _values
from mobula._calls.refs import _deliver
from mobula._program import global_worker as core
from mobula._session.process import process
from mobula._values.pickling import reduce_bytecode
from mobula.ray._bridge.cluster import GcsClient
from mobula.ray._private import state
from mobula.ray._wheel import Partial

_reducers = cast(dict[type, object], cloudpickle.Pickler.dispatch_table)


class SerializationContext(Partial):
    """Changes how ``ray.cloudpickle`` treats a class, and measures values."""

    def _register_cloudpickle_reducer(self, cls: type, reducer: Callable[[Any], object]) -> None:
        _reducers[cls] = reducer

    def _unregister_cloudpickle_reducer(self, cls: type) -> None:
        _reducers.pop(cls, None)

    def _register_cloudpickle_serializer(
        self, cls: type, custom_serializer: Callable[[Any], Any], custom_deserializer: Callable[[Any], Any]
    ) -> None:
        self._register_cloudpickle_reducer(cls, lambda value: (custom_deserializer, (custom_serializer(value),)))
        _values.register_serializer(cls, serializer=custom_serializer, deserializer=custom_deserializer)

    def serialize(self, value: object) -> SimpleNamespace:
        """Returns the size that a value has as an object."""
        return SimpleNamespace(total_bytes=_values.pack(value).size)


class CoreWorker(Partial):
    """What Data and RLinf ask of the compiled half of a process."""

    def add_object_out_of_scope_callback(self, ref: mobula.ObjectRef[Any], callback: Callable[[bytes], None]) -> bool:
        """Calls back when this ref is dropped.

        By that Data counts the memory of each operator, and holds back those that have too much.
        """
        # The callback takes a lock, so it cannot run in a finaliser. Nor can its thread be started there.
        _deliver(lambda: None)
        weakref.finalize(ref, _deliver, partial(callback, ref.binary())).atexit = False
        return True

    def current_actor_is_asyncio(self) -> bool:
        """Reports whether this process runs an async actor."""
        return process.worker is not None and process.worker.is_async

    def get_disable_job_level_lineage_reconstruction(self) -> bool:
        """Returns False: lost objects are reconstructed."""
        return False

    def get_local_memory_store_bytes_used(self) -> int:
        """Returns 0: small objects belong to the node, not to a process."""
        return 0


class Node(core.Node, Partial):
    """The node, with a place for the log files of the libraries and the limits of their rotation."""

    max_bytes = 512 << 20
    backup_count = 5

    @property
    def cluster_id(self) -> mobula.NodeID:
        """An id that is another after the program has started another cluster."""
        return mobula.NodeID.from_hex(self.unique_id)

    def get_session_dir_path(self) -> str:
        """Returns a directory for the files of the libraries, apart from the node's own."""
        path = os.path.join(super().get_session_dir_path(), "ray")
        os.makedirs(os.path.join(path, "logs"), exist_ok=True)
        return path

    def get_logs_dir_path(self) -> str:
        """Returns the directory of log files."""
        return os.path.join(self.get_session_dir_path(), "logs")


class Worker(core._Worker, Partial):
    """Ray's ``global_worker``."""

    core_worker = CoreWorker()
    get_serialization_context = SerializationContext

    @property
    def gcs_client(self) -> GcsClient:
        """The client of the cluster's tables."""
        return GcsClient(super().gcs_client.address)

    @property
    def node(self) -> Any:
        """The node that this process speaks to; None before ``init``."""
        return Node() if self.connected else None


global_worker = Worker()


def _state_of(actor: mobula.ActorHandle[Any]) -> int | None:
    """Returns the state of an actor by the wheel's number for it; None if the node does not know the actor."""
    name = state.actors(actor._actor_id.hex()).get("State")
    return (
        None
        if name is None
        else int(getattr(importlib.import_module("ray.core.generated.gcs_pb2").ActorTableData, name))
    )


_on_completed = mobula.ObjectRef._on_completed


def _on_completed_in_session(ref: mobula.ObjectRef[Any], callback: Callable[[Any], None]) -> None:
    """Keeps the end of the session from a callback, as Ray does. Serve would take that error for a value."""
    _on_completed(ref, lambda value: None if ref._session.closed else callback(value))


def install() -> None:
    """Adds all this to the classes of this process."""
    _reducers[CodeType] = reduce_bytecode  # so that tracebacks of what the libraries pickle name files
    os.environ.setdefault("RAY_WARN_BLOCKING_GET_INSIDE_ASYNC", "0")  # the libraries' own actors do that
    mobula.ActorHandle._get_local_state = _state_of  # type: ignore[attr-defined]
    mobula.ObjectRef._on_completed = _on_completed_in_session  # type: ignore[method-assign,assignment]
