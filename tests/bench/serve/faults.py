"""Serve under steady load while its processes and nodes are killed.

The cluster has three servers and two members on this machine, with a proxy on each node. The run kills a replica, a
proxy, the controller and a node in turn, and replaces each killed node. The clients act as a load balancer does: they
choose a proxy at random, and choose another only if the connection is refused. They never send a request twice.

Each request has an id, which the replica writes to a file before it does anything else. Afterwards every request gets a
verdict from that file and from the times of the kills. The exit status is 1 if a request failed outside the killed
processes, ran twice, or got a wrong answer.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import warnings
from collections import Counter, defaultdict
from collections.abc import Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil
from sample import QUICK, main, record

import mobula
from mobula._program.node import find_binary
from mobula.serve import _api
from mobula.util import state

REPLICAS = 4
WAIT_S = 120
KINDS = ["replica", "proxy", "controller", "node"]
REQUESTS_PER_SECOND = 40
KILLS_PER_KIND, PAUSE_S = (1, 0.2) if QUICK else (2, 1)
APP = """
import asyncio, os
from mobula import serve

@serve.deployment(num_replicas={replicas}, max_ongoing_requests=16)
class Echo:
    def __init__(self):
        self.log = os.open({log!r}, os.O_WRONLY | os.O_APPEND)

    async def __call__(self, request):
        name = request.query_params["id"]
        os.write(self.log, b"%b %d\\n" % (name.encode(), os.getpid()))
        await asyncio.sleep(0.1)
        return name

app = Echo.bind()
"""

ANSWERED = "answered"
IN_REPLICA = "failed: a killed replica was running it"
IN_PROXY = "failed: it was in a killed proxy"
IN_TRANSIT = "failed: it was sent before a replica or node died, and no handler had begun it"
ALLOWED = (ANSWERED, IN_REPLICA, IN_PROXY, IN_TRANSIT)


@dataclass(frozen=True)
class Kill:
    """One fault. The processes were alive at ``began`` and dead at ``ended``."""

    kind: str
    pids: set[int]
    proxy: str | None  # the URL of the proxy among them
    began: float
    ended: float


@dataclass(frozen=True)
class Request:
    """One request. ``outcome`` is the status and the body, or the error of the connection."""

    id: int
    proxy: str
    sent: float
    ended: float
    outcome: str


def verdict(request: Request, ran_in: list[int], kills: list[Kill]) -> str:
    """Returns what happened to a request that the handlers in these processes have begun."""
    if len(ran_in) > 1:
        return "WRONG: ran twice"
    if request.outcome.startswith("200"):
        return ANSWERED if request.outcome == f"200 {request.id}" and ran_in else "WRONG: wrong answer"
    during = [kill for kill in kills if request.sent <= kill.ended and kill.began <= request.ended]
    if any(ran_in and ran_in[0] in kill.pids for kill in during):
        return IN_REPLICA
    if any(kill.proxy == request.proxy for kill in during):
        return IN_PROXY
    if not ran_in and request.outcome.startswith("500") and any(kill.kind in ("replica", "node") for kill in during):
        return IN_TRANSIT
    return "WRONG: failed outside the killed processes"


class Cluster:
    """The nodes, each in a directory below ``root``. This program is a driver at one of them."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.nodes: list[str] = []  # the names of those that run
        self._join: list[str] = []
        self._members = itertools.count(3)
        self._home = ""

    def command(self, *words: object) -> str:
        """Runs the mobula program, and returns its output."""
        return subprocess.check_output([find_binary(), *map(str, words)], cwd=self.root, text=True, timeout=WAIT_S)

    def start(self, name: str) -> None:
        """Starts a node, or restarts a server."""
        words = (
            ["up", "--listen", "127.0.0.1"]
            if name == "server1"
            else [*self._join, *(["--control"] if name.startswith("server") else [])]
        )
        printed = self.command(*words, "--detach", "--dir", self.root / name, "--cpus", 2)
        self._join = self._join or printed.splitlines()[-1].split()[1:]
        self.nodes.append(name)

    def replace(self, name: str) -> None:
        """Restarts a killed server, or adds a new member in place of a killed one."""
        self.nodes.remove(name)
        self.start(name if name.startswith("server") else f"member{next(self._members)}")

    def connect(self, *, avoid: str = "") -> None:
        """Makes this program a driver at a node that is not about to be killed."""
        if self._home in ("", avoid):
            mobula.shutdown()
            self._home = next(name for name in self.nodes if name != avoid)
            mobula.init(str(self.root / self._home), log_to_driver=False)

    def process(self, name: str) -> psutil.Process:
        """Returns the process of a node."""
        return psutil.Process(int((self.root / name / "pid").read_text().split()[0]))

    def stop(self) -> None:
        """Kills all nodes."""
        mobula.shutdown()
        for name in self.nodes:
            with contextlib.suppress(psutil.NoSuchProcess, FileNotFoundError):
                kill_all(family(self.process(name)))


def family(process: psutil.Process) -> list[psutil.Process]:
    """Returns a process and its descendants."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return [process, *process.children(recursive=True)]
    return [process]


def kill_all(processes: list[psutil.Process]) -> None:
    """Kills processes, and waits until they have exited."""
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            while process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1:
                time.sleep(0.001)


def actors(class_name: str) -> list[psutil.Process]:
    """Returns the processes of the live actors of a class."""
    with warnings.catch_warnings(action="ignore"):  # A killed node does not answer until it is declared dead.
        listed = state.list_actors(filters=[("state", "=", "ALIVE")], limit=10_000, raise_on_missing_output=False)
    return [
        psutil.Process(actor.pid)
        for actor in listed
        if actor.class_name == class_name and actor.pid and psutil.pid_exists(actor.pid)
    ]


def listeners(process: psutil.Process) -> list[Any]:
    """Returns the listening TCP sockets of a process."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return [connection for connection in process.net_connections("tcp") if connection.status == psutil.CONN_LISTEN]
    return []


def is_healthy(url: str) -> bool:
    """Reports whether a proxy passes its health check."""
    with (
        contextlib.suppress(OSError, HTTPException),
        contextlib.closing(HTTPConnection(urlsplit(url).netloc, timeout=10)) as connection,
    ):
        connection.request("GET", "/-/healthz")
        with connection.getresponse() as response:
            return response.status == 200
    return False


class Run:
    """The load and the faults."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.kills: list[Kill] = []
        self.requests: list[Future[Request]] = []
        self.done = threading.Event()
        self._random = random.Random(seed)
        self._proxies: list[str] = []  # the URLs of the healthy ones

    def wait_until_whole(self) -> None:
        """Waits until all replicas run and each node has a proxy."""
        deadline = time.monotonic() + WAIT_S
        while True:
            time.sleep(0.5)  # This comes first, because the controller needs a moment to notice a death.
            self._proxies = [url for url in _api.call("proxy_urls").values() if is_healthy(url)] or self._proxies
            if len(self._proxies) == len(self.cluster.nodes) and self._is_running():
                return
            if time.monotonic() > deadline:
                raise TimeoutError(f"Serve has not recovered within {WAIT_S} s: {_api.status()}")

    def _is_running(self) -> bool:
        return _api.status().applications["default"].deployments["Echo"].replica_states == {"RUNNING": REPLICAS}

    def load(self, rate: float) -> None:
        """Sends requests at a fixed rate, whether or not the earlier ones were answered."""
        with ThreadPoolExecutor(1024) as clients:
            began = time.monotonic()
            while not self.done.wait(began + len(self.requests) / rate - time.monotonic()):
                self.requests.append(clients.submit(self._ask, len(self.requests)))

    def _ask(self, number: int) -> Request:
        proxies = self._proxies
        for proxy in random.sample(proxies, len(proxies)):
            with contextlib.closing(HTTPConnection(urlsplit(proxy).netloc, timeout=WAIT_S)) as connection:
                try:
                    connection.connect()
                except ConnectionError:
                    continue
                sent = time.monotonic()
                try:
                    connection.request("GET", f"/?id={number}")
                    with connection.getresponse() as response:
                        outcome = f"{response.status} {response.read().decode()}"
                except (OSError, HTTPException) as e:
                    outcome = repr(e)
                return Request(number, proxy, sent, time.monotonic(), outcome)
        return Request(number, "", time.monotonic(), time.monotonic(), "no proxy accepts a connection")

    def fault(self, kind: str) -> None:
        """Kills something of a kind, and replaces it if it is a node."""
        name = self._random.choice(self.cluster.nodes) if kind == "node" else ""
        self.cluster.connect(avoid=name)
        if name:
            victims = family(self.cluster.process(name))
        else:
            victims = family(self._random.choice(actors(f"Serve{kind.title()}")))
            if kind == "proxy" and self._random.random() < 0.5:  # only the Go process, and not its actor
                victims = victims[1:]
        ports = {c.laddr.port for victim in victims for c in listeners(victim)}
        proxy = next((url for url in self._proxies if urlsplit(url).port in ports), None)
        began = time.monotonic()
        kill_all(victims)
        self.kills.append(Kill(kind, {victim.pid for victim in victims}, proxy, began, time.monotonic()))
        if name:
            self.cluster.replace(name)
        self.wait_until_whole()
        print(
            f"killed {kind} {name}".rstrip() + f"; recovered after {time.monotonic() - began:.1f} s",
            file=sys.stderr,
            flush=True,
        )


def report(requests: list[Request], kills: list[Kill], log: Iterable[str]) -> bool:
    """Records the verdicts, and reports whether all of them are allowed."""
    ran_in = defaultdict(list)
    for line in log:
        number, pid = map(int, line.split())
        ran_in[number].append(pid)
    verdicts: Counter[str] = Counter(dict.fromkeys(ALLOWED, 0))
    for request in requests:
        verdicts[found := verdict(request, ran_in[request.id], kills)] += 1
        if found not in ALLOWED:
            last = [
                f"{request.sent - kill.ended:.3f} s after killing a {kill.kind}"
                for kill in kills
                if kill.began <= request.ended
            ][-1:]
            print(found, request, ran_in[request.id], *last, file=sys.stderr)
    times = sorted(1000 * (request.ended - request.sent) for request in requests)
    rows = {
        **{f"kills: {kind}": count for kind, count in Counter(kill.kind for kill in kills).items()},
        "requests": len(requests),
        **verdicts,
    }
    for name, count in rows.items():
        record("faults", name, "", count)
    for name, milliseconds in {
        "median": statistics.median(times),
        "99th percentile": times[len(times) * 99 // 100],
        "longest": times[-1],
    }.items():
        record("faults", f"time of a request: {name}", "ms", milliseconds)
    return set(verdicts) == set(ALLOWED)


def print_logs(root: Path) -> None:
    """Prints the log of each node. The runner shows this output if the step fails."""
    for log in root.glob("*/log"):
        print(log, log.read_text(), sep="\n", flush=True)


def under_faults() -> None:
    with (
        tempfile.TemporaryDirectory(prefix="serve", ignore_cleanup_errors=True) as folder,
        contextlib.ExitStack() as stack,
    ):
        root = Path(folder)
        log = root / "begun"
        cluster = Cluster(root)
        stack.callback(print_logs, root)
        stack.callback(cluster.stop)
        for name in ("server1", "server2", "server3", "member1", "member2"):
            cluster.start(name)
        log.touch()
        (root / "code").mkdir()
        (root / "code" / "echo.py").write_text(APP.format(replicas=REPLICAS, log=str(log)))
        application = {"import_path": "echo:app", "runtime_env": {"working_dir": "code"}}
        (root / "serve.yaml").write_text(
            json.dumps({"proxy_location": "EveryNode", "http_options": {"port": 0}, "applications": [application]})
        )
        cluster.command("serve", "deploy", "serve.yaml", "--address", root / "member1")
        cluster.connect()
        run = Run(cluster, seed=1)
        run.wait_until_whole()
        load = threading.Thread(target=run.load, args=(REQUESTS_PER_SECOND,))
        load.start()
        try:
            for kind in KINDS * KILLS_PER_KIND:
                time.sleep(PAUSE_S)
                run.fault(kind)
            time.sleep(PAUSE_S)
        finally:
            run.done.set()
            load.join()
            right = report([request.result() for request in run.requests], run.kills, log.read_text().splitlines())
    sys.exit(0 if right else 1)


if __name__ == "__main__":
    main(under_faults)
