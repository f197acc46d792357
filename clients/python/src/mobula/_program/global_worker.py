"""What Ray calls ``global_worker``, as far as programs ask it."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from mobula import exceptions
from mobula._calls.ids import ActorID
from mobula._program.context import get_runtime_context
from mobula._program.init import is_initialized
from mobula._session.address import get_node_ip_address, node_directory
from mobula._session.process import process, session

SCRIPT_MODE = 0
WORKER_MODE = 1


class Node:
    """Answers what programs ask of the node."""

    @property
    def address_info(self) -> dict[str, Any]:
        """The addresses, as ``init`` returns them."""
        return dict(process.info)

    @property
    def session_name(self) -> str:
        """The name of the node's session."""
        return str(get_runtime_context().get_session_name())

    @property
    def node_ip_address(self) -> str:
        """The address of this machine."""
        return get_node_ip_address()

    @property
    def address(self) -> str:
        """The address for other drivers."""
        return str(process.info["address"])

    gcs_address = address

    @property
    def unique_id(self) -> str:
        """The node's id."""
        return str(get_runtime_context().get_node_id())

    node_id = unique_id

    @property
    def webui_url(self) -> str:
        """The address of the dashboard, or an empty string."""
        return str(process.info.get("webui_url") or "")

    def is_head(self) -> bool:
        """Returns whether this node runs the control plane of its cluster."""
        from mobula._program.cluster import nodes

        return any(
            node["NodeID"] == self.unique_id and node["Labels"].get("mobula.dev/role", "head") == "head"
            for node in nodes()
        )

    head = property(is_head)

    def get_session_dir_path(self) -> str:
        """Returns the directory of the node."""
        return str(process.info.get("session_dir") or node_directory(session().address))

    def get_temp_dir_path(self) -> str:
        """Returns the directory for temporary files."""
        return str(get_runtime_context().get_temp_dir())


class _Worker:
    """Answers what programs ask ``global_worker``; everything it says is asked of the session of this process."""

    @property
    def connected(self) -> bool:
        """Whether this process has a session."""
        return bool(is_initialized())

    @property
    def mode(self) -> int | None:
        """SCRIPT_MODE in a driver, WORKER_MODE in a worker, None without a session."""
        if not self.connected:
            return None
        return SCRIPT_MODE if process.worker is None else WORKER_MODE

    @property
    def node_ip_address(self) -> str:
        """The address of this machine."""
        return get_node_ip_address()

    @property
    def namespace(self) -> str:
        """The namespace of the job."""
        return str(get_runtime_context().namespace)

    @property
    def current_job_id(self) -> Any:
        """The id of the job."""
        return get_runtime_context().job_id

    @property
    def current_node_id(self) -> Any:
        """The id of the node."""
        return get_runtime_context().node_id

    @property
    def actor_id(self) -> ActorID:
        """The id of the actor in this process, or the nil id."""
        found = get_runtime_context().get_actor_id() if self.connected else None
        return ActorID.from_hex(found) if found else ActorID.nil()

    @property
    def worker_id(self) -> bytes:
        """The id of this worker process."""
        return bytes.fromhex(get_runtime_context().get_worker_id())

    @property
    def node(self) -> Node:
        """The node that this process speaks to."""
        self.check_connected()
        return Node()

    @property
    def gcs_client(self) -> Any:
        """An object whose ``address`` lets another driver connect to this cluster."""
        self.check_connected()
        return SimpleNamespace(address=get_runtime_context().gcs_address)

    def check_connected(self) -> None:
        """Raises RaySystemError when this process has no session."""
        if not self.connected:
            raise exceptions.RaySystemError("Ray has not been started yet. You can start Ray with 'ray.init()'.")


global_worker = _Worker()
