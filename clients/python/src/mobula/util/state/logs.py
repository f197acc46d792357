"""Reads a node's logs: worker output, and the node's own log."""

from __future__ import annotations

import re
import time
from collections.abc import Generator
from typing import Any

from mobula._gen import state_pb2
from mobula._program.cluster import address_of, own_address
from mobula._program.state import LIMIT_MAX, call, check_address, parse_id
from mobula._session.process import session
from mobula.util.state.exception import StateApiException

__all__ = ["get_log", "list_logs"]

_INTERVAL_S = 0.2
_STREAMS = {"out": state_pb2.LOG_STREAM_OUT, "err": state_pb2.LOG_STREAM_ERR}
_ANSI = re.compile(rb"\x1b\[[0-?]*[ -/]*[@-~]")


def _find_node(address: str | None, node_id: str | None, node_ip: str | None) -> bytes:
    """Returns the id of the selected node, if the caller has selected one."""
    check_address(address)
    if node_id is None and node_ip is None:
        return b""
    here = session().node_id
    if node_ip in (None, own_address(), "127.0.0.1", "localhost") and node_id in (None, here.hex()):
        return here
    for node in call("ListNodes", state_pb2.ListNodesRequest(limit=LIMIT_MAX), 30).nodes:
        found: bytes = node.record.ref.node_id
        if node_id in (None, found.hex()) and node_ip in (None, address_of(node)[0]):
            return found
    what = f"node {node_id}" if node_id is not None else f"node at {node_ip}"
    raise StateApiException(f"there is no {what}: this program's node is {here.hex()}, at {own_address()}")


def list_logs(
    address: str | None = None,
    node_id: str | None = None,
    node_ip: str | None = None,
    glob_filter: str | None = None,
    timeout: float = 30,
) -> dict[str, list[str]]:
    """Returns the names of a node's log files by category.

    The categories are ``worker_out``, ``worker_err``, ``runtime_env_setup`` and ``node``.

    A worker's files are named ``worker-ID-PID.out`` and ``.err``. They are kept after the worker exits, until the node
    needs the space.

    Args:
        address: has no effect. The logs come from the cluster to which this program is connected.
        node_id: the node. The default is this program's node.
        node_ip: the address of the node's machine.
        glob_filter: only files whose names match, such as ``"worker-*.err"``.
        timeout: the timeout of the request, in seconds.

    Raises:
        StateApiException: there is no such node, or the pattern is malformed.
    """
    node = _find_node(address, node_id, node_ip)
    kinds: dict[str, list[str]] = {}
    for file in call("ListLogs", state_pb2.ListLogsRequest(glob=glob_filter or "", node_id=node), timeout).files:
        kinds.setdefault(file.kind, []).append(file.name)
    return kinds


def get_log(
    address: str | None = None,
    node_id: str | None = None,
    node_ip: str | None = None,
    filename: str | None = None,
    actor_id: str | None = None,
    task_id: str | None = None,
    pid: int | None = None,
    follow: bool = False,
    tail: int = -1,
    timeout: float = 30,
    suffix: str = "out",
    encoding: str | None = "utf-8",
    errors: str = "strict",
    submission_id: str | None = None,
    attempt_number: int = 0,
    _interval: float | None = None,
    filter_ansi_code: bool = False,
) -> Generator[Any, None, None]:
    """Yields a log in chunks of whole lines: a file, or the output of an actor, a task or a worker process.

    For a task, it yields the output of the latest attempt, without the lines of other tasks in the same process. If
    threads of an actor print at the same moment, a line may be attributed to the wrong task. For an actor, it yields
    the output of the latest process. Lines that log rotation has dropped are left out.

    Args:
        address: has no effect. The logs come from the cluster to which this program is connected.
        node_id: the node. The default is this program's node or, if that has no such log, the node that has it.
        node_ip: the address of the node's machine.
        filename: a name from `list_logs`.
        actor_id: an actor's id, in hexadecimal.
        task_id: a task's id, in hexadecimal.
        pid: a worker's process id.
        follow: whether to keep yielding new output until the process exits.
        tail: the number of lines from the end. -1 means all lines.
        timeout: the timeout of each request to the node, in seconds.
        suffix: the stream, "out" or "err", unless ``filename`` is given.
        encoding: the encoding of the text. With None, it yields bytes.
        errors: how to handle decoding errors, as in ``bytes.decode``.
        submission_id: not supported. `JobSubmissionClient.get_job_logs` returns the log of a submission.
        attempt_number: the attempt of a task. Only the latest attempt is available.
        filter_ansi_code: whether to remove colours and other escape sequences.

    Raises:
        StateApiException: there is no such log, or none yet.
    """
    node = _find_node(address, node_id, node_ip)
    if submission_id is not None:
        raise StateApiException(
            "JobSubmissionClient.get_job_logs returns the log of a submission; here, give filename, actor_id, "
            "task_id or pid"
        )
    request = _request(filename, actor_id, task_id, pid, suffix)
    request.scope = state_pb2.SCOPE_CLUSTER
    request.node_id = node
    if attempt_number and task_id is not None:
        _check_attempt(task_id, attempt_number, timeout)
    if tail > 0:
        request.tail = min(tail, 1_000_000)
    while True:
        page = call("ReadLog", request, timeout)
        if page.data:
            data = _ANSI.sub(b"", page.data) if filter_ansi_code else page.data
            yield data if encoding is None else data.decode(encoding, errors)
        if page.end and not (follow and page.live):
            return
        request.node_id = page.node_id
        if page.next_offset:  # else nothing has been printed, and there is no file yet
            request = state_pb2.ReadLogRequest(
                name=page.name,
                offset=page.next_offset,
                inside=page.inside,
                task_id=request.task_id,
                node_id=page.node_id,
            )
        if page.end:
            time.sleep(_INTERVAL_S if _interval is None else _interval)


def _request(
    filename: str | None, actor_id: str | None, task_id: str | None, pid: int | None, suffix: str
) -> state_pb2.ReadLogRequest:
    """Returns the first request for a log. It selects by actor, task, file name or pid, in that order of precedence."""
    if suffix not in _STREAMS:
        raise ValueError(f"suffix must be 'out' or 'err', not {suffix!r}")
    request = state_pb2.ReadLogRequest(stream=_STREAMS[suffix])
    if actor_id is not None:
        request.actor_id = bytes.fromhex(parse_id("actor", actor_id))
    elif task_id is not None:
        request.task_id = bytes.fromhex(parse_id("task", task_id))
    elif filename is not None:
        request.name = filename
    elif pid is not None:
        request.pid = pid
    else:
        raise ValueError("no log was selected: give filename, actor_id, task_id or pid")
    return request


def _check_attempt(task_id: str, attempt_number: int, timeout: float) -> None:
    from mobula.util.state.api import get_task

    task = get_task(task_id, timeout=timeout)
    if task is not None and task.attempt_number != attempt_number:
        raise StateApiException(
            f"only the latest attempt of task {task_id} has a log: that is attempt {task.attempt_number}, "
            f"not {attempt_number}"
        )
