"""A driver opens a new session after it has lost its node, and moves away from a draining node."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import socket
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import Node, Nodes, environment, loopback_host, nodes

import mobula
from mobula import stubs
from mobula._session.process import process
from mobula.exceptions import ActorDiedError, NodeDiedError, RayError, TaskCancelledError

pytestmark = pytest.mark.needs("unpatched client")

BOTH = pytest.mark.parametrize("remote", [False, pytest.param(True, marks=pytest.mark.long)], ids=["local", "remote"])
TOKEN = "a-token-that-all-nodes-of-this-test-accept"


def define() -> tuple[Any, Any]:
    """Returns a function and a class that are sent by value, because the workers of a remote driver cannot import this
    module.
    """

    class Sequence:
        def __init__(self) -> None:
            self.last: dict[int, int] = {}

        def follow(self, caller: int, number: int) -> int:
            """Returns the number of the caller's previous call."""
            before = self.last.get(caller, 0)
            self.last[caller] = number
            return before

    return mobula.remote(num_cpus=0)(lambda f, *args: f(*args)), mobula.remote(num_cpus=0)(Sequence)


apply, Sequence = define()


@stubs.Source("python", "math").function("sqrt")
def sqrt(x: stubs.Arg[float], /) -> float: ...


class Queue(stubs.Actor, source=stubs.Source("python", "queue"), of="Queue"):
    @stubs.method("qsize")
    def size(self) -> int: ...


def get(refs: Any) -> Any:
    return mobula.get(refs, timeout=SECONDS)


@pytest.fixture
def group(binary: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Nodes]:
    # The session of an earlier test may still be reconnecting, and its end would count as a change of state.
    mobula.shutdown()
    # A stall must not send the driver to its second address.
    monkeypatch.setattr("mobula._program.dial._HANDSHAKE_SECONDS", SECONDS)
    for name in os.environ.keys() - environment().keys():
        monkeypatch.delenv(name)
    with nodes(binary) as group:
        (group.directory / "secret").touch(0o600)
        (group.directory / "secret").write_text(TOKEN)
        monkeypatch.setenv("RAY_AUTH_TOKEN", TOKEN)
        try:
            yield group
        finally:
            mobula.shutdown()


@pytest.fixture
def states() -> Iterator[list[str]]:
    seen: list[str] = []
    stop = mobula.watch_connection(seen.append)
    yield seen
    stop()


def start(group: Nodes, name: str, *arguments: str) -> Node:
    """Starts a node that keeps its addresses across restarts."""
    host = loopback_host()
    with socket.create_server((host, 0)) as one, socket.create_server((host, 0)) as other:
        ports = [
            f"--dashboard-host={host}",
            f"--dashboard-port={one.getsockname()[1]}",
            f"--listen={host}:{other.getsockname()[1]}",
        ]
    return group.start(
        name, *arguments, *ports, f"--secret-file={group.directory}/secret", env={"MOBULA_PYTHON": sys.executable}
    )


def address(node: Node, remote: bool = False) -> str:
    return node.url.replace("http", "mobula") if remote else str(node.directory)


def pair(group: Nodes, remote: bool) -> tuple[Node, Node]:
    """Starts a head and another node, and connects to the other node."""
    head = start(group, "head", "up", "--resource=head=10")
    other = start(
        group, "other", "join", next(a for a in head.arguments if a.startswith("--listen=")).partition("=")[2]
    )
    assert mobula.init([address(other, remote), address(head, remote)])["node_id"] == other.id
    return head, other


def await_state(state: str) -> None:
    eventually(lambda: mobula.connection_state() == state, f"the state {state}")


def await_node(node: Node) -> None:
    eventually(lambda: mobula.get_runtime_context().get_node_id() == node.id, "the session at the other node")


def restart(node: Node) -> None:
    node.kill()
    await_state("reconnecting")
    node.start()
    await_state("connected")


@BOTH
def test_a_driver_recovers_from_a_restart_of_its_node(
    group: Nodes,
    remote: bool,
    states: list[str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    node = start(group, "head", "up")
    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "notes").write_text("shipped")
    monkeypatch.chdir(tmp_path)
    mobula.init(
        address(node, remote),
        reconnect=True,
        log_to_driver=False,
        runtime_env={"working_dir": "app", "env_vars": {"A": "a"}},
    )
    monkeypatch.chdir("/")
    look = mobula.remote(runtime_env={"env_vars": {"B": "b"}})(
        lambda: (Path("notes").read_text(), os.environ["A"], os.environ["B"])
    )
    kept = Sequence.options(name="kept", lifetime="detached", max_restarts=-1).remote()
    own = Sequence.options(name="own").remote()
    get([look.remote(), kept.follow.remote(0, 1), own.follow.remote(0, 1)])
    passed = mobula.get_actor("kept")
    value = mobula.put(1)
    runs = tmp_path / "runs"
    running = apply.remote(lambda: (runs.touch(), time.sleep(600)))
    eventually(runs.exists)
    runs.unlink()

    node.kill()
    with pytest.raises(NodeDiedError) as in_flight:
        get(running)
    with pytest.raises(NodeDiedError) as meanwhile:
        apply.remote(abs, 1)
    with pytest.raises(NodeDiedError):
        mobula.kill(kept)
    assert (in_flight.value.execution, meanwhile.value.execution) == ("may have executed", "not executed")
    assert mobula.connection_state() == "reconnecting"
    node.start()
    await_state("connected")

    assert get(look.remote()) == ("shipped", "a", "b")
    assert get(apply.remote(lambda actor: mobula.get(actor.follow.remote(0, 5)), passed)) == 0
    assert get(kept.follow.remote(0, 6)) == 5 and mobula.get_actor("kept") == kept
    replacement = Sequence.options(name="own").remote()
    for _ in range(2):
        with pytest.raises(ActorDiedError):
            get(own.follow.remote(0, 2))
    fresh = replacement.follow.remote(0, 1)
    for use in (
        get,
        lambda r: get([fresh, r]),
        lambda r: mobula.put([r]),
        lambda r: apply.remote(abs, r),
        lambda r: kept.follow.remote(0, r),
    ):
        with pytest.raises(NodeDiedError):
            use(value)
    assert mobula.wait([running, fresh], num_returns=2, timeout=SECONDS) == ([running, fresh], [])
    assert not runs.exists()
    mobula.shutdown()
    eventually(lambda: len(states) >= 4)
    assert states == ["connected", "reconnecting", "connected", "closed"]
    assert (
        caplog.text.count("Reconnecting to"),
        caplog.text.count("reconnected to"),
        caplog.text.count("have changed"),
    ) == (1, 1, 0)


@pytest.mark.parametrize("how", ["option", "variable", "own node", "stopped job"])
def test_some_drivers_stay_closed(group: Nodes, how: str, states: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MOBULA_RECONNECT", "0" if how == "variable" else "1")
    node = None if how == "own node" else group.start("head", "up")
    mobula.init(
        address(node) if node else "local",
        reconnect=None if how == "variable" else how != "option",
        log_to_driver=False,
    )
    if node and how == "stopped job":
        node.must("stop", mobula.get_runtime_context().get_job_id())
    else:
        os.kill(process.session.node_pid, 9)
    eventually(lambda: len(states) >= 2)
    assert states == ["connected", "closed"]


def test_a_program_may_still_call_init_after_a_loss_and_libraries_start_no_node(group: Nodes) -> None:
    from mobula.util.multiprocessing import Pool

    node = group.start("head", "up")
    mobula.init(f"{group.directory}/missing,{node.directory}")
    restart(node)
    mobula.init(address(node))
    with pytest.raises(RuntimeError, match="twice"):
        mobula.init(address(node))
    node.down()
    await_state("reconnecting")
    with pytest.raises(NodeDiedError):
        Pool(1)
    mobula.shutdown()
    eventually(lambda: all(thread.name != "mobula-reconnect" for thread in threading.enumerate()))


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ([], ValueError),
        ("a,", ValueError),
        (["auto", "a"], ValueError),
        ("a,mobula://b", ValueError),
        ([1], TypeError),
        ("/no/a,/no/b", ConnectionError),
    ],
)
def test_bad_lists_of_addresses_are_refused(given: Any, error: type[Exception]) -> None:
    with pytest.raises(error):
        mobula.init(given)
    assert mobula.connection_state() == "closed"


@contextlib.contextmanager
def load(*requests: Callable[[int], None]) -> Iterator[None]:
    """Repeats each request on its own thread, with rising numbers, from before the block until after it.

    No request may fail.
    """
    done = threading.Event()
    counts = [0] * len(requests)

    def repeat(at: int) -> None:
        while not done.is_set():
            requests[at](counts[at])
            counts[at] += 1

    def progress() -> None:
        before = counts.copy()
        eventually(
            lambda: (
                any(f.done() for f in futures) or all(now > then + 1 for now, then in zip(counts, before, strict=True))
            )
        )

    with ThreadPoolExecutor(len(requests)) as pool:
        futures = [pool.submit(repeat, at) for at in range(len(requests))]
        try:
            progress()
            yield
            progress()
        finally:
            done.set()
            for future in futures:
                future.result()


@pytest.mark.long
@BOTH
def test_a_service_moves_during_a_drain_without_a_failed_call(group: Nodes, remote: bool, states: list[str]) -> None:
    head, other = pair(group, remote)
    actor = Sequence.options(name="kept", lifetime="detached", max_restarts=-1, resources={"head": 1}).remote()

    def in_order(caller: int, find: Callable[[], Any]) -> Callable[[int], None]:
        def request(n: int) -> None:
            numbers = range(20 * n, 20 * n + 20)
            assert get([find().follow.remote(caller, i + 1) for i in numbers]) == list(numbers)

        return request

    def chain(n: int) -> None:
        first = apply.remote(lambda: [mobula.put(bytes(200_000))])
        time.sleep(0.02)
        second = apply.remote(lambda refs: len(mobula.get(refs[0])), first)
        assert mobula.wait([first, second], num_returns=2, timeout=SECONDS)[1] == []
        assert len(get(get([second, first])[1][0])) == get(second) == 200_000

    async def awaited(n: int) -> None:
        assert await asyncio.gather(apply.remote(abs, -n), actor.follow.remote(3, n + 1)) == [n, n]

    with load(
        in_order(1, lambda: actor),
        in_order(2, lambda: mobula.get_actor("kept")),
        chain,
        lambda n: asyncio.run(awaited(n)),
    ):
        head.must("drain", other.id, "--timeout=1m")
        await_node(head)
    eventually(lambda: len(states) >= 3)
    assert states == ["connected", "draining", "connected"]


@pytest.mark.long
@BOTH
def test_a_function_that_the_node_refused_does_not_delay_a_move(group: Nodes, remote: bool) -> None:
    head, other = pair(group, remote)
    kept = mobula.remote(num_returns=10_001)(lambda: None)
    with pytest.raises(Exception, match="num_returns is 10001"):
        get(kept.remote())
    head.must("drain", other.id, "--timeout=1m")
    await_node(head)


@pytest.mark.long
@BOTH
def test_a_function_that_the_client_refused_does_not_delay_a_move(group: Nodes, remote: bool) -> None:
    head, other = pair(group, remote)
    kept = mobula.remote(runtime_env={"env_vars": {"A": "a" * (2 << 20)}})(lambda: None)
    with pytest.raises(ValueError, match="the limit") as failure:
        kept.remote()
    head.must("drain", other.id, "--timeout=1m")
    await_node(head)
    del failure  # Its traceback has lived through the drain, as it does in a notebook.


class SlowToPickle:
    def __init__(self) -> None:
        self.begun = threading.Event()
        self.may_finish = threading.Event()

    def __reduce__(self) -> tuple[Any, ...]:
        self.begun.set()
        assert self.may_finish.wait(SECONDS)
        return int, (7,)


@pytest.mark.long
@BOTH
def test_work_that_spans_a_move_finishes(group: Nodes, remote: bool) -> None:
    head, other = pair(group, remote)
    held = mobula.put(0)
    argument = SlowToPickle()
    with ThreadPoolExecutor() as pool:
        drain = pool.submit(head.must, "drain", other.id, "--timeout=1m")
        await_state("draining")
        assert get(apply.remote(abs, held)) == 0  # A program that holds a ref stays.
        nested = mobula.put([mobula.put(3)])
        sleeping = apply.remote(lambda: [time.sleep(0.1) for _ in range(6000)])
        stream = mobula.remote(num_cpus=0)(lambda: (yield from range(3))).remote()
        late = pool.submit(lambda: get(apply.remote(abs, argument)))
        assert argument.begun.wait(SECONDS)
        del held
        await_node(head)
        argument.may_finish.set()
        assert late.result() == 7
        assert get(apply.remote(abs, get(nested)[0])) == 3
        assert [get(apply.remote(abs, item)) for item in stream] == [0, 1, 2]
        assert mobula.wait([sleeping, mobula.put(1)], num_returns=2, timeout=0.05)[1] == [sleeping]
        mobula.cancel(sleeping)
        with pytest.raises(TaskCancelledError):
            get(sleeping)
        del nested, sleeping, stream
        drain.result()


@pytest.mark.long
@BOTH
@pytest.mark.short_lease
def test_a_driver_goes_to_its_next_address_when_its_node_is_killed(group: Nodes, remote: bool) -> None:
    head, other = pair(group, remote)
    actor = Sequence.options(name="kept", lifetime="detached", resources={"head": 1}).remote()
    get(actor.follow.remote(0, 1))
    other.kill()
    await_node(head)
    assert get([apply.remote(abs, -1), actor.follow.remote(0, 2)]) == [1, 1]
    mobula.kill(actor)
    eventually(lambda: not mobula.list_named_actors())


@pytest.mark.long
def test_stubs_work_in_the_new_session(group: Nodes) -> None:
    node = group.start("head", "up")
    mobula.init(address(node))
    queue = Queue.options(name="queue", lifetime="detached", max_restarts=-1)._make("Queue")
    for _ in range(3):
        assert get([sqrt.remote(4.0), queue.size.remote()]) == [2, 0]
        restart(node)


@pytest.mark.long
@BOTH
def test_restarts_leave_no_sessions_threads_or_descriptors(group: Nodes, remote: bool) -> None:
    node = start(group, "head", "up")
    mobula.init(address(node, remote), reconnect=True)
    sessions = []
    usage = []
    for _ in range(5):
        assert len(get(apply.remote(bytes, mobula.put(bytes(1 << 20))))) == 1 << 20
        sessions.append(weakref.ref(process.session))
        eventually(
            lambda: (gc.collect(), all(old() is None for old in sessions[:-1]))[1],
            "the release of old sessions",
            pause=0.2,
        )
        usage.append(len(os.listdir("/dev/fd")) + threading.active_count())
        restart(node)
    assert usage[-1] <= usage[0] + 2, usage


@pytest.mark.long
@pytest.mark.short_lease
def test_a_serve_handle_follows_a_move_and_a_restart(group: Nodes) -> None:
    from mobula import serve

    head, other = pair(group, False)
    program = (
        "import mobula, sys, time; from mobula import serve; mobula.init(sys.argv[1]); "
        "serve.start(http_options={'port': 0})\n"
        "@serve.deployment(max_ongoing_requests=1, ray_actor_options={'num_cpus': 0, 'resources': {'head': 1}})\n"
        "def double(x): time.sleep(0.01); return 2 * x\n"
        "serve.run(double.bind())"
    )
    subprocess.run([sys.executable, "-c", program, address(head)], check=True, timeout=SECONDS)
    handle = serve.get_app_handle("default")

    def request(n: int) -> None:
        assert [response.result(timeout_s=SECONDS) for response in [handle.remote(n) for _ in range(5)]] == [2 * n] * 5

    def answers() -> bool:
        with contextlib.suppress(RayError, serve.exceptions.RayServeException):
            return handle.remote(1).result(timeout_s=SECONDS) == 2
        return False

    with load(request, request):
        head.must("drain", other.id, "--timeout=1m")
        await_node(head)
    restart(head)
    eventually(answers, pause=0.2)


@pytest.mark.long
def test_the_same_holds_without_the_c_extension() -> None:
    command = [sys.executable, "-m", "pytest", "-q", "-m", "", "-k", "recovers or moves or spans", __file__]
    subprocess.run(command, env=os.environ | {"MOBULA_PURE_PYTHON": "1"}, check=True)


@BOTH
def test_an_argument_of_a_lost_session_is_stored_again(group: Nodes, remote: bool) -> None:
    node = start(group, "head", "up")
    mobula.init(address(node, remote), reconnect=True)
    value = bytes(1 << 20)
    pending = [apply.options(resources={"absent": 1}).remote(len, value) for _ in range(3)]
    restart(node)
    assert get(apply.remote(len, value)) == len(value)
    del pending
