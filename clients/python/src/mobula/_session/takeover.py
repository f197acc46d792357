"""Roles of processes: taking over the one in which this process was started, and starting an embedded node.

A role is an inherited socket and a one-time secret; Go's package internal/takeover states the contract. The variables
MOBULA_ROLE, MOBULA_ROLE_FD and MOBULA_ROLE_PROOF name them, and are removed before any code of the user runs.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import stat
import sys
from typing import TYPE_CHECKING, NamedTuple, NoReturn

if TYPE_CHECKING:
    from hashlib import sha256
else:
    try:  # hashlib loads OpenSSL, which takes as long as starting a worker.
        sha256 = __import__("_sha2" if sys.version_info >= (3, 12) else "_sha256").sha256
    except ImportError:  # a Python that was built without its own hash functions
        from hashlib import sha256

VERSION = 1
_EXIT_STATUS = 3
_MESSAGE_MAX = 32 << 10
_REASON_MAX = 4 << 10
_IO_SECONDS = 60.0  # it allows for an overloaded machine
VARIABLES = ("MOBULA_ROLE", "MOBULA_ROLE_FD", "MOBULA_ROLE_PROOF")


class TakeoverError(Exception):
    """The role that the environment promises cannot be taken over."""


class Role(NamedTuple):
    """What the starter of this process told it.

    Attributes:
        kind: "worker", or another that Python does not serve.
        secret: proves to the starter that a session comes from this process; for Hello.
        socket: path of the node's socket, empty when the session runs on connection.
        node, job, worker: ids of 16 bytes.
        isolated: whether the worker runs nothing beside one task or actor.
        settings: for this library.
        connection: to the starter; free for a session after ready().
    """

    kind: str
    secret: bytes
    socket: str
    node: bytes
    job: bytes
    worker: bytes
    isolated: bool
    settings: dict[str, str]
    connection: socket.socket

    def ready(self) -> None:
        """Tells the starter that the role is taken over."""
        self.connection.sendall(b"\x01")

    def refuse(self, reason: str) -> None:
        """Tells the starter, instead of ready(), why this process cannot serve the role. The caller then calls fail."""
        text = reason.encode(errors="replace")[:_REASON_MAX]
        self.connection.sendall(b"\x02" + len(text).to_bytes(4, "big") + text)


def take() -> Role | None:
    """Returns the role in which this process was started, or None.

    The variables that carry it are removed from the environment.

    Call it once, before any code of the user. Raises TakeoverError; the process must not go on as if it had no role
    then: call fail.
    """
    found = [os.environ.pop(name, None) for name in VARIABLES]
    if found == [None, None, None]:
        return None
    kind, number, proof = found
    if kind is None or number is None or proof is None:
        names = ", ".join(VARIABLES)
        raise TakeoverError(
            f"{names} are set by Mobula for the processes that it starts, all or none: "
            "unset them to run this program by hand"
        )
    return inherit(_descriptor(number), kind, proof)


def inherit(fd: int, kind: str, proof: str) -> Role:
    """Takes over a role on a descriptor.

    The process must have got kind and proof from its starter, by another way. Raises TakeoverError.
    """
    try:
        os.set_inheritable(fd, False)
        connection = socket.socket(fileno=fd)
    except OSError as e:
        raise TakeoverError(f"take over the role {kind!r}: descriptor {fd}: {e}") from e
    try:
        connection.settimeout(_IO_SECONDS)
        role = _receive(connection, kind, proof)
        connection.settimeout(None)
    except (OSError, ValueError, KeyError, TypeError) as e:
        connection.close()
        raise TakeoverError(f"take over the role {kind!r}: {e}") from e
    except TakeoverError:
        connection.close()
        raise
    return role


def _descriptor(text: str) -> int:
    """Checks the number of an inherited descriptor: it may be someone else's."""
    try:
        fd = int(text)
        if fd < 3 or not stat.S_ISSOCK(os.fstat(fd).st_mode):
            raise ValueError("not an inherited socket")
    except (OSError, ValueError) as e:
        raise TakeoverError(f"{VARIABLES[1]}={text!r}: {e} (unset {VARIABLES[0]} to run this program by hand)") from e
    return fd


def _receive(connection: socket.socket, kind: str, proof: str) -> Role:
    """Reads the role message and checks it. Only a starter whose secret fits is told why its role is refused."""
    size = int.from_bytes(read(connection, 4), "big")
    if size > _MESSAGE_MAX:
        raise ValueError(f"the role message claims {size} bytes")
    message = json.loads(read(connection, size))
    secret = bytes.fromhex(message["secret"])
    # The time of this comparison reveals only the hash, which is no secret.
    if len(secret) != 32 or sha256(secret).hexdigest() != proof:
        raise TakeoverError("the secret on the descriptor is not the one that the environment promises")
    role = Role(
        kind=message["kind"],
        secret=secret,
        socket=message.get("socket", ""),
        node=bytes.fromhex(message.get("node", "")),
        job=bytes.fromhex(message.get("job", "")),
        worker=bytes.fromhex(message.get("worker", "")),
        isolated=bool(message.get("isolated", False)),
        settings={str(k): str(v) for k, v in (message.get("settings") or {}).items()},
        connection=connection,
    )
    wrong = ""
    if message.get("version") != VERSION:
        wrong = (
            f"the role message has version {message.get('version')}, this program understands {VERSION}: "
            "use the same release for both"
        )
    elif role.kind != kind:
        wrong = f"the descriptor offers the role {role.kind!r}, the environment {kind!r}"
    if wrong:
        role.refuse(wrong)
        raise TakeoverError(wrong)
    return role


def read(connection: socket.socket, size: int) -> bytes:
    """Reads exactly so many bytes."""
    data = b""
    while len(data) < size:
        part = connection.recv(size - len(data))
        if not part:
            raise ConnectionError("the starter closed the connection")
        data += part
    return data


def fail(error: BaseException) -> NoReturn:
    """Says on standard error that the role cannot be taken over, and ends the process.

    The user's program must not run.
    """
    print(f"mobula: {error}", file=sys.stderr, flush=True)
    os._exit(_EXIT_STATUS)


def end_group(status: int) -> NoReturn:
    """Ends this process at once, and its process group when it leads one, as workers do.

    So subprocesses of user code do not outlive it, unless Ray's variable asks for that.
    """
    keeps_group = os.environ.get("RAY_process_group_cleanup_enabled", "").lower() in ("0", "false")
    if os.getpgid(0) == os.getpid() and not keeps_group:
        with contextlib.suppress(OSError):
            os.killpg(0, signal.SIGKILL)
    os._exit(status)
