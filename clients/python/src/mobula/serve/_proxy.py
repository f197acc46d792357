"""The proxy's process, and the JSON that it is told. The names are those of the Go structs in serve/."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from mobula._program.node import find_binary
from mobula._session.process import session
from mobula.serve._specs import CONTROLLER, NAMESPACE, DeploymentSpec
from mobula.serve.config import AutoscalingConfig, HTTPOptions
from mobula.serve.exceptions import RayServeException

_QUEUED_MAX = 10_000
"""HTTP requests that may wait for a deployment without ``max_queued_requests``."""

_CRASHES_MAX = 5
_CRASHES_WITHIN_S = 10


@dataclass(frozen=True, slots=True)
class State:
    """What the proxy reports of a deployment."""

    target: int = 0
    starting: int = 0
    running: list[str] = field(default_factory=list)  # ids of replicas
    stopping: int = 0
    settled: bool = False
    failure: str = ""
    refuses: bool = False  # requests, because of the failure


def _nanoseconds(seconds: float | None) -> int:
    return 0 if seconds is None else max(1, int(min(seconds, 1e9) * 1e9))


def pool_config(spec: DeploymentSpec) -> dict[str, object]:
    """Returns the pool.Config of a deployment."""
    c = spec.config
    return {
        "Version": spec.version,
        "Replicas": spec.initial_replicas,
        "Autoscale": c.autoscaling_config and _autoscale(c.autoscaling_config),
        "MaxOngoing": c.max_ongoing_requests,
        "MaxQueued": _QUEUED_MAX if c.max_queued_requests == -1 else c.max_queued_requests,
        "Drain": _nanoseconds(c.graceful_shutdown_timeout_s),
        "StartAttempts": c.max_constructor_retry_count,
    }


def _autoscale(a: AutoscalingConfig) -> dict[str, object]:
    return {
        "Min": a.min_replicas,
        "Max": a.max_replicas,
        "Target": a.target_num_ongoing_requests_per_replica or a.target_ongoing_requests,
        "LookBack": _nanoseconds(a.look_back_period_s),
        "UpDelay": _nanoseconds(a.upscale_delay_s),
        "DownDelay": _nanoseconds(a.downscale_delay_s),
        "ZeroDelay": _nanoseconds(a.downscale_to_zero_delay_s),
        "UpFactor": a.upscaling_factor or a.upscale_smoothing_factor or a.smoothing_factor,
        "DownFactor": a.downscaling_factor or a.downscale_smoothing_factor or a.smoothing_factor,
    }


class Proxy:
    """The listening socket, and the process that serves it."""

    def __init__(self, binary: str, options: HTTPOptions) -> None:
        self.options = options
        self.url: str | None = None
        self._binary = binary  # the driver's, which may be on another machine

    async def run(self, crashed: Callable[[], Awaitable[None]]) -> None:
        """Keeps the process running until this is cancelled, and calls ``crashed`` before each new one.

        Raises RayServeException when it cannot be started, or ends again and again.
        """
        listener = self._listen()
        try:
            ends: list[float] = []
            while True:
                how = await self._run_once(listener)
                ends = [*(t for t in ends if time.monotonic() - t < _CRASHES_WITHIN_S), time.monotonic()]
                if len(ends) == _CRASHES_MAX:
                    raise RayServeException(f"Serve's proxy cannot run: it ended with {how}")
                await crashed()
        finally:
            if listener is not None:
                listener.close()

    def _listen(self) -> socket.socket | None:
        host, port = self.options.host, self.options.port
        if host is None:
            return None
        try:
            listener = socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET, backlog=4096)
        except (OSError, OverflowError) as e:
            raise RayServeException(f"Serve cannot listen on port {port} of {host}: {e}. serve.start(http_options=…) takes another") from None
        scheme = "https" if self.options.ssl_certfile else "http"
        self.url = f"{scheme}://{f'[{host}]' if ':' in host else host}:{listener.getsockname()[1]}"
        return listener

    async def _run_once(self, listener: socket.socket | None) -> str:
        """Runs the process, and returns how it has ended."""
        descriptors = [] if listener is None else [listener.fileno()]
        binary = self._binary if os.access(self._binary, os.X_OK) else find_binary()
        command = [binary, "serve", "proxy", json.dumps(self._config(*descriptors))]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, pass_fds=descriptors, errors="replace") as process:
            ended = asyncio.ensure_future(asyncio.to_thread(_forward, process))
            try:
                return await asyncio.shield(ended)
            finally:
                process.terminate()
                await asyncio.wait([ended], timeout=10)
                process.kill()

    def _config(self, listener: int = 0) -> dict[str, object]:
        o = self.options
        return {
            "Address": session().address,
            "Controller": CONTROLLER,
            "Namespace": NAMESPACE,
            "Listener": listener,
            "RootPath": o.root_path.rstrip("/"),
            "HTTP": {
                "RequestTimeout": _nanoseconds(o.request_timeout_s),
                "ClientTimeout": _nanoseconds(o.client_timeout_s),
                "KeepAlive": _nanoseconds(o.keep_alive_timeout_s),
                "MaxBody": o.max_body_bytes,
                "CertFile": os.fspath(o.ssl_certfile or ""),
                "KeyFile": os.fspath(o.ssl_keyfile or ""),
            },
        }


def _forward(process: subprocess.Popen[str]) -> str:
    """Passes on what a process says until it ends, and returns its status with its last line."""
    line = ""
    for line in process.stderr or ():
        print(line, end="", file=sys.stderr, flush=True)
    return f"status {process.wait()}. {line}".strip()
