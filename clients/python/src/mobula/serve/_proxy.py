"""The actor that runs the proxy of one node.

The proxy is a Go process (services/serve). It reads plans from its standard input and writes reports to its standard
output, one line of JSON each. It exits when its standard input closes, or when it was told to finish and has no request
left. The actor keeps the listening socket and the last plan, so it can replace the process without the controller.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import os
import secrets
import socket
import sys
import time
from dataclasses import dataclass, field
from typing import Any

from mobula import ActorHandle
from mobula._library_api.local_node import StartError, find_binary
from mobula._library_api.runtime import session
from mobula._library_api.status import traffic
from mobula.serve import _actors
from mobula.serve._failures import FAILURES
from mobula.serve._replica_set import spawn
from mobula.serve._specs import Settings
from mobula.serve.exceptions import RayServeException

_CRASHES_MAX = 5
_CRASHES_WITHIN_S = 10
_RETRY_S = 1
"""How long the actor waits before it tries a taken port or a failing process again."""
_POLL_S = 10
_EXIT_S = 10
_LINE_BYTES_MAX = 16 << 20


@dataclass(frozen=True, slots=True)
class Report:
    """The state of a proxy."""

    url: str | None = None
    error: str = ""  # why it does not serve
    serial: int = 0  # of the plan that it has applied
    # the ids of the replicas to which it has sent or may send a request that is not finished
    held: list[str] = field(default_factory=list)
    # by deployment key: the running and waiting requests, and the waiting ones
    loads: dict[str, list[float]] = field(default_factory=dict)
    finishing: bool = False  # it has closed its port for good
    finished: bool = False  # and has no request left

    def __setstate__(self, state: list[Any]) -> None:
        Report.__init__(self, *state[: len(dataclasses.fields(self))])  # Another version may have fewer or more fields.


def nanoseconds(seconds: float | None) -> int:
    """Returns a time as a Go duration, in which 0 stands for None."""
    return 0 if seconds is None else max(1, int(min(seconds, 1e9) * 1e9))


class _TrafficRelay:
    """Passes the traffic of one process on to the controller.

    While a report is under way, it drops the next ones, which later ones repeat.
    """

    def __init__(self) -> None:
        self._id = secrets.token_hex(8)
        self._controller: ActorHandle[Any] | None = None
        self._sending: asyncio.Task[None] | None = None

    def offer(self, report: traffic.Report) -> None:
        if self._sending is None or self._sending.done():
            self._sending = spawn(self._send(report))

    async def _send(self, report: traffic.Report) -> None:
        try:
            self._controller = self._controller or await asyncio.to_thread(
                _actors.find, _actors.CONTROLLER, None, _POLL_S
            )
            if self._controller is not None and hasattr(self._controller, "note_traffic"):
                await self._controller.note_traffic.remote(self._id, report)
        except FAILURES:
            self._controller = None


class ServeProxy:
    """The listening socket, and the process that serves it."""

    def __init__(self, settings: Settings) -> None:
        self._options = settings.http
        self._binary = settings.binary
        self._plan = b""
        self._process: asyncio.subprocess.Process | None = None
        self._listener: socket.socket | None = None
        self._finishing = False
        self._report = Report()
        self._reported = asyncio.Event()
        self._running = spawn(self._run())

    async def apply(self, plan: bytes) -> None:
        """Gives the process a new plan."""
        self._plan = plan + b"\n"
        self._send(self._plan)

    async def poll(self, known: Report | None) -> Report:
        """Returns the report when it differs from ``known``, or after a while."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_POLL_S):
                while self._report == known:
                    self._reported.clear()
                    await self._reported.wait()
        return self._report

    async def finish(self) -> None:
        """Closes the port for good, and returns at once. The open requests go on, and still need new plans."""
        if not self._finishing:
            self._finishing = True
            self._set_report(self._report)
            if self._process is not None:
                self._close_port()

    async def stop(self) -> None:
        """Closes the port, and gives open requests a few seconds to finish."""
        self._running.cancel()
        await asyncio.wait([self._running])

    def _close_port(self) -> None:
        """Tells the process, which has its own copy of the socket."""
        self._send(b'{"Finish": true}\n')
        if self._listener is not None:
            self._listener.close()

    def _send(self, line: bytes) -> None:
        if self._process is not None and self._process.stdin is not None and not self._process.stdin.is_closing():
            self._process.stdin.write(line)

    def _set_report(self, report: Report) -> None:
        self._report = dataclasses.replace(report, finishing=True) if self._finishing else report
        self._reported.set()

    async def _run(self) -> None:
        while not self._finishing:
            try:
                with self._listen() as self._listener:
                    await self._keep_process(self._listener)
            except (RayServeException, StartError, OSError) as e:
                self._set_report(Report(error=str(e)))
                await asyncio.sleep(_RETRY_S)
        self._set_report(Report(finished=True))

    async def _keep_process(self, listener: socket.socket) -> None:
        """Runs one process after another until the proxy finishes. Raises RayServeException if they keep failing."""
        crashes: list[float] = []
        while not self._finishing:
            how = await self._run_process(listener)
            crashes = [*(t for t in crashes if time.monotonic() - t < _CRASHES_WITHIN_S), time.monotonic()]
            if len(crashes) >= _CRASHES_MAX:
                raise RayServeException(f"Serve's proxy cannot run: it exited with {how}")

    def _listen(self) -> socket.socket:
        host = self._options.host or ""
        port = self._options.port
        try:
            return socket.create_server(
                (host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET, backlog=4096
            )
        except (OSError, OverflowError) as e:
            raise RayServeException(
                f"Serve cannot listen on port {port} of {host}: {e}. "
                "Choose another port with serve.start(http_options=…)"
            ) from None

    async def _run_process(self, listener: socket.socket) -> str:
        """Runs the process, and returns its exit status with its last message."""
        host = self._options.host or ""
        scheme = "https" if self._options.ssl_certfile else "http"
        url = f"{scheme}://{f'[{host}]' if ':' in host else host}:{listener.getsockname()[1]}"
        binary = self._binary if os.access(self._binary, os.X_OK) else find_binary()
        pipe = asyncio.subprocess.PIPE
        descriptor = listener.fileno()
        command = [binary, "serve", "proxy", json.dumps(self._config(descriptor))]
        process = await asyncio.create_subprocess_exec(
            *command, stdin=pipe, stdout=pipe, stderr=pipe, pass_fds=[descriptor], limit=_LINE_BYTES_MAX
        )
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        self._process = process
        self._send(self._plan)
        if self._finishing:
            self._close_port()
        last_message = asyncio.ensure_future(_forward(process.stderr))
        relay = _TrafficRelay()
        try:
            async for line in process.stdout:
                if not line.endswith(b"\n"):  # The process was killed while it wrote the line.
                    continue
                if "traffic" in (fields := json.loads(line)):
                    relay.offer(fields["traffic"])
                else:
                    self._set_report(Report(url=url, **fields))
            self._set_report(dataclasses.replace(self._report, serial=0, loads={}))
            return f"status {await process.wait()}. {await last_message}".strip()
        except asyncio.CancelledError:
            listener.close()
            raise
        finally:
            self._process = None
            process.stdin.close()
            try:
                await asyncio.wait_for(process.wait(), _EXIT_S)
            except TimeoutError:
                process.kill()

    def _config(self, listener: int) -> dict[str, object]:
        o = self._options
        return {
            "Address": session().address,
            "Node": session().node_id.hex(),
            "SessionHeader": os.environ.get("RAY_SERVE_SESSION_ID_HEADER_KEY", ""),
            "Namespace": _actors.NAMESPACE,
            "ReplicaPrefix": _actors.REPLICA,
            "ReportTraffic": True,
            "Listener": listener,
            "RootPath": o.root_path.rstrip("/"),
            "HTTP": {
                "RequestTimeout": nanoseconds(o.request_timeout_s),
                "ClientTimeout": nanoseconds(o.client_timeout_s),
                "KeepAlive": nanoseconds(o.keep_alive_timeout_s),
                "MaxBody": o.max_body_bytes,
                "CertFile": os.fspath(o.ssl_certfile or ""),
                "KeyFile": os.fspath(o.ssl_keyfile or ""),
            },
        }


async def _forward(messages: asyncio.StreamReader) -> str:
    """Prints the messages of a process until it exits, and returns the last one."""
    text = ""
    async for line in messages:
        print(text := line.decode(errors="replace"), end="", file=sys.stderr, flush=True)
    return text
