"""Finds the node at an address, or starts a node, and opens a session with it."""

from __future__ import annotations

import copy
import os
import socket
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from mobula._program import default_node, lookup, remote, submission
from mobula._program.hello import add_environment

if TYPE_CHECKING:
    from mobula._gen import session_pb2
    from mobula._program.node import NodeProcess
    from mobula._program.relay import Relay
    from mobula._session.session import Session

_HANDSHAKE_SECONDS = 5.0
"""How long one of several local nodes may take to answer.

A stopped process must not keep the driver from the others.
"""


class Opened(NamedTuple):
    """A new session, and what belongs to it."""

    session: Session
    helper: NodeProcess | Relay | None
    """The process that stops with the session."""
    environment: dict[str, Any]
    address: str
    """The address as the dialer lists it. It is empty for a node that the driver has started."""
    directory: str
    """The directory of a node that was running on this machine, or else empty."""

    def close(self) -> None:
        """Closes the session, and stops its process."""
        try:
            self.session.close()
        finally:
            if self.helper is not None:
                self.helper.stop()

    def snapshots(self) -> list[str]:
        """Returns the names of the runtime environment's snapshots, which depend only on their content."""
        return [
            os.path.basename(uri)
            for uri in (self.environment.get("working_dir", ""), *self.environment.get("py_modules", ()))
        ]


class Dialer:
    """Opens any number of sessions with the options of one call of ``init``."""

    def __init__(
        self,
        addresses: Sequence[str],
        hello: session_pb2.Hello,
        environment: dict[str, Any],
        handlers: dict[str, Any],
        *,
        failover: bool,
    ) -> None:
        """With ``failover``, a remote driver gives up an unreachable node within seconds."""
        self.addresses = [
            a if lookup.needs_lookup(a) and not os.path.exists(a) else os.path.abspath(a.removeprefix("unix:"))
            for a in addresses
        ]
        self._hello = hello
        self._environment = environment
        self._handlers = handlers
        self._failover = failover

    @property
    def pause_seconds(self) -> float:
        """The pause between two rounds of attempts. It is longer if an attempt starts a process."""
        return 0.5 if any(map(lookup.needs_lookup, self.addresses)) else 0.25

    def addresses_after(self, address: str) -> list[str]:
        """Returns all addresses in turn, with the given one last."""
        at = self.addresses.index(address) + 1
        return self.addresses[at:] + self.addresses[:at]

    def start(self, settings: dict[str, object]) -> Opened:
        """Starts a node that stops with this process, and opens a session with it."""
        connection, node = _start(settings)
        return self._open_local(connection, self._hello, node, "", "")

    def open_first(self) -> Opened:
        """Opens a session at the first address that accepts it. Raises ConnectionError."""
        failures: list[ConnectionError] = []
        for address in self.addresses:
            try:
                opened = self._open(address, copy.deepcopy(self._hello))
            except ConnectionError as e:
                failures.append(e)
                continue
            self._hello.namespace, self._environment = opened.session.namespace, _with_absolute_paths(self._environment)
            return opened
        raise (
            failures[0]
            if len(failures) == 1
            else ConnectionError("\n".join(["no address accepts a session:", *map(str, failures)]))
        )

    def open_next(self, address: str, old: Session, *, moves: bool) -> Opened:
        """Opens the session that follows a lost one, or one on a draining node."""
        hello = copy.deepcopy(self._hello)
        if moves:
            hello.previous = old.node_id + old.job_id
        new = self._open(address, hello)
        s = new.session
        if (
            (moves and not s.adopts)
            or (hello.priority and not s.welcome.priorities)
            or (hello.speculative_attempts and not s.welcome.speculation)
        ):
            refusal = "the node has an earlier version"
        elif moves and (s.cluster_id != old.cluster_id or s.node_id == old.node_id):
            refusal = "it is not another node of the same cluster"
        else:
            return new
        new.close()
        raise ConnectionError(refusal)

    def _open(self, address: str, hello: session_pb2.Hello) -> Opened:
        if remote.is_remote(address):
            return self._open_remote(address, hello)
        directory = find_node(address) or ""
        return self._open_local(_join(directory, hello), hello, None, address, directory)

    def _open_local(
        self,
        connection: socket.socket,
        hello: session_pb2.Hello,
        node: NodeProcess | None,
        address: str,
        directory: str,
    ) -> Opened:
        try:
            from mobula._session.session import Session

            hello.owns_node = node is not None
            environment = add_environment(hello, self._environment, directory if node is None else node.directory)
            submission.adjust_hello(hello, environment)
            seconds = _HANDSHAKE_SECONDS if len(self.addresses) > 1 else None
            return Opened(
                Session(connection, hello, handshake_seconds=seconds, **self._handlers),
                node,
                environment,
                address,
                directory,
            )
        except BaseException as e:  # also after Ctrl-C, so that no node or connection is left behind
            connection.close()
            if node is not None:
                node.stop()
            _raise_if_refused(e, "the node")
            raise

    def _open_remote(self, address: str, hello: session_pb2.Hello) -> Opened:
        from mobula._program.relay import Relay
        from mobula._session.remote import RemoteSession

        relay = Relay(address, failover=self._failover)
        try:
            environment = add_environment(hello, self._environment, relay.directory, relay)
            s = RemoteSession(_join(relay.directory, hello), hello, relay.directory, address, **self._handlers)
            return Opened(s, relay, environment, address, "")
        except BaseException as e:
            relay.stop()
            _raise_if_refused(e, address)
            raise


def _raise_if_refused(error: BaseException, peer: str) -> None:
    from mobula._session.shared_types import Refused, SessionLost

    if isinstance(error, Refused | SessionLost):
        from mobula._gen import value_pb2
        from mobula.exceptions import AuthenticationError

        value = error.error if isinstance(error, Refused) else None
        is_denied = value is not None and value.kind == value_pb2.ERROR_KIND_PERMISSION_DENIED
        raise (AuthenticationError if is_denied else ConnectionError)(f"{peer} refused the session: {error}") from error


def _with_absolute_paths(environment: dict[str, Any]) -> dict[str, Any]:
    """Returns a runtime environment whose directories do not depend on the working directory."""

    def absolute(path: str) -> str:
        return os.path.abspath(path) if os.path.exists(path) else path

    out = dict(environment)
    if out.get("working_dir"):
        out["working_dir"] = absolute(out["working_dir"])
    if out.get("py_modules"):
        out["py_modules"] = [absolute(module) for module in out["py_modules"]]
    return out


def split_addresses(address: str | Sequence[str] | None) -> list[str]:
    """Returns the addresses that an argument of ``init`` or the environment names.

    Raises TypeError or ValueError for an invalid list.
    """
    if isinstance(address, str | None):
        if (chosen := remote.chosen_address(address)) is None:
            return []
        is_list = "," in chosen and not os.path.exists(chosen.removeprefix("unix:"))
        if not is_list:
            return [chosen]
        address = [part.strip() for part in chosen.split(",")]
    if not isinstance(address, Sequence) or not all(isinstance(each, str) for each in address):
        raise TypeError(f"address must be a string or a list of strings, not {address!r}")
    if not address or {"", "auto", "local"} & set(address):
        raise ValueError(
            'a list of addresses must name running nodes, and cannot be empty or contain "", "auto" or "local": '
            f"{address!r}"
        )
    if len(set(map(remote.is_remote, address))) > 1:
        raise ValueError(f"the addresses must be all remote or all local: {address!r}")
    return list(dict.fromkeys(address))


def find_node(address: str | None) -> str | None:
    """Returns the directory of the node to join, or None if a node must be started.

    Raises ConnectionError if the requested node is not found.
    """
    address = remote.chosen_address(address)
    if address == "local":
        return None
    if address in (None, "auto"):
        directory = next(filter(_answers, default_node.directories()), None)
        has_ray_start = any(map(_answers, lookup.ray_start_directories()))
        if directory and not (has_ray_start and os.environ.get("SLURM_JOB_ID")):  # A Slurm job's own node comes first.
            return directory
        return lookup.look_up("auto", long_running=address is None) if address or has_ray_start else None
    assert address is not None
    path = address.removeprefix("unix:")
    if os.path.isdir(path):
        return path
    if os.path.exists(path):
        return os.path.dirname(path)
    if lookup.needs_lookup(address):
        return lookup.look_up(address)
    raise _no_node(address)


def _no_node(address: str) -> ConnectionError:
    return ConnectionError(
        f"no Mobula node runs at {address}: start one with `mobula up`, or name another, "
        "by the address that it prints or its directory,"
        " in init(address=…) or MOBULA_ADDRESS"
    )


def _answers(directory: str) -> bool:
    import socket

    path = os.path.join(directory, "node.sock")
    if not os.path.exists(path):
        return False
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            probe.connect(path)
        except BlockingIOError:
            return True  # the node runs, but its listen backlog is full
        except OSError:
            return False
    return True


def _join(directory: str, hello: Any) -> socket.socket:
    """Connects to a running node."""
    from mobula._program.node import read_token
    from mobula._session.opening import connect

    try:
        hello.secret = read_token(directory)
        return connect(os.path.join(directory, "node.sock"))
    except OSError as e:
        if isinstance(e, (FileNotFoundError, ConnectionRefusedError)):
            raise _no_node(directory) from None
        raise ConnectionError(f"cannot use the Mobula node at {directory}: {e}") from e


def _start(settings: dict[str, object]) -> tuple[socket.socket, NodeProcess]:
    """Starts a node that stops with this process."""
    from mobula._program.node import StartError, find_binary, start_node

    try:
        return start_node(find_binary(), settings)
    except StartError as e:
        raise RuntimeError(str(e)) from e
