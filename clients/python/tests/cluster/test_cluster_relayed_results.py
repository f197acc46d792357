"""Calls reach an actor through intermediate nodes.

Their results are lost with the actor's node before the caller has read them.
"""

import itertools

import pytest
from support.eventually import eventually

import mobula
from mobula.exceptions import (
    ObjectLostError,
    ObjectReconstructionFailedMaxAttemptsExceededError,
    RayActorError,
    TaskCancelledError,
)
from mobula.util import state
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

pytestmark = pytest.mark.short_lease

CALLS = list(range(20))
SIZE = 200_000


@mobula.remote(num_cpus=0, resources={"host": 1}, max_restarts=-1)
class Echo:
    def __init__(self, folder):
        self.folder = folder
        if mobula.get_runtime_context().was_current_actor_reconstructed:
            (folder / "restarted").touch()
            eventually((folder / "continue").exists)

    def single(self, data):
        with (self.folder / "runs").open("ab") as file:
            file.write(data[:1])
        if (self.folder / "raise").exists():
            raise ValueError("the repeated call fails")
        return data

    @mobula.method(num_returns=2)
    def pair(self, data):
        return self.single(data), data

    def stream(self, data):
        yield from self.pair(data)

    def unfinished(self, data):
        yield from self.pair(data)
        eventually((self.folder / "continue").exists)
        yield data

    @mobula.method(num_returns=2)
    def mixed(self, data):
        return data[:1], data

    def ping(self):
        pass


@mobula.remote(num_cpus=0, max_retries=0)
def find_echo():
    """Returns a handle whose calls pass through this task's node."""
    return mobula.get_actor("echo")


@mobula.remote(num_cpus=0, resources={"caller": 1}, max_concurrency=2)
class Caller:
    def submit(self, via, method):
        echo = self.echo = mobula.get(find_echo.options(resources={via: 1}).remote())
        self.rest = []
        if method == "unfinished":
            self.rest = echo.unfinished.remote(bytes(SIZE))
            self.refs = [next(self.rest), next(self.rest)]
            return
        results = [getattr(echo, method).remote(bytes([number]) * SIZE) for number in CALLS]
        self.refs = results if method == "single" else list(itertools.chain(*results))
        mobula.get(echo.ping.remote())

    def read(self):
        try:
            return [data[0] for data in mobula.get(self.refs) + mobula.get(list(self.rest))]
        finally:
            self.refs.clear()

    def take_refs(self):
        refs, self.refs = self.refs, []
        return refs

    def cancel(self):
        for ref in list(self.refs):
            mobula.cancel(ref)


class Scenario:
    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.folder = folder

    def submit(self, method, *, via="head", next_host="other", retries=1):
        self.nodes = {
            name: self.cluster.add_node(num_cpus=1, resources={name: 1, "host": int(name in ("old", next_host))})
            for name in dict.fromkeys(["head", "old", "caller", via, next_host])
        }
        mobula.init(self.nodes["head"].directory)
        on_old = NodeAffinitySchedulingStrategy(self.nodes["old"].node_id, soft=True)
        self.echo = Echo.options(name="echo", scheduling_strategy=on_old, max_task_retries=retries).remote(self.folder)
        get(self.echo.ping.remote())
        self.caller = Caller.remote()
        get(self.caller.submit.remote(via, method))

    def lose_results(self, method, **options):
        """Returns when the actor's next incarnation waits in its constructor."""
        self.submit(method, **options)
        self.kill("old")
        eventually((self.folder / "restarted").exists)

    def kill(self, node):
        self.cluster.remove_node(self.nodes[node], allow_graceful=False)

    def begin_reading(self):
        outcome = self.caller.read.remote()
        assert not mobula.wait([outcome], timeout=1)[0]
        return outcome

    def finish_restart(self, repeated=CALLS):
        """Returns when the head has the results of the repeated calls."""
        (self.folder / "continue").touch()
        # The ping could overtake them.
        eventually(lambda: len(self.runs()) >= 2 * len(repeated), "the calls are repeated")
        get(self.echo.ping.options(max_task_retries=1).remote())

    def runs(self):
        return list((self.folder / "runs").read_bytes())


@pytest.fixture
def scenario(cluster, tmp_path):
    return Scenario(cluster, tmp_path)


def get(ref):
    return mobula.get(ref, timeout=60)


def await_release():
    eventually(
        lambda: all(o.object_size < SIZE for o in state.list_objects(limit=10_000)),
        "the arguments and results are freed",
    )


def cases():
    routes = [
        ("head", "other"),
        ("head", "head"),
        ("head", "caller"),
        ("middle", "other"),
        ("middle", "middle"),
        ("middle", "caller"),
    ]
    for method, route, read in itertools.product(["single", "pair", "stream"], routes, ["during", "after"]):
        quick = (method, *route, read) in [("pair", "head", "other", "after"), ("stream", "head", "caller", "during")]
        yield pytest.param(method, *route, read, marks=[] if quick else [pytest.mark.long])


@pytest.mark.quick_cases("stream-head-caller-during")
@pytest.mark.parametrize(("method", "via", "next_host", "read"), list(cases()))
def test_each_call_is_repeated_once_and_in_order(scenario, method, via, next_host, read):
    scenario.lose_results(method, via=via, next_host=next_host)
    if read == "during":
        outcome = scenario.begin_reading()
        scenario.finish_restart()
    else:
        scenario.finish_restart()
        outcome = scenario.caller.read.remote()
    assert get(outcome) == sorted(CALLS * (1 if method == "single" else 2))
    assert scenario.runs() == CALLS * 2
    await_release()


@pytest.mark.long
def test_the_caller_gets_the_exception_of_the_repeated_call(scenario, tmp_path):
    scenario.lose_results("single")
    (tmp_path / "raise").touch()
    scenario.finish_restart()
    with pytest.raises(ValueError, match="the repeated call fails"):
        get(scenario.caller.read.remote())
    assert scenario.runs() == CALLS * 2


@pytest.mark.long
@pytest.mark.parametrize(
    ("retries", "error"), [(0, ObjectLostError), (1, ObjectReconstructionFailedMaxAttemptsExceededError)]
)
def test_the_nodes_share_the_limit_of_retries(scenario, retries, error):
    scenario.lose_results("single", retries=retries)
    scenario.finish_restart(repeated=CALLS * retries)
    scenario.cluster.add_node(num_cpus=1, resources={"host": 1})
    scenario.kill("other")
    with pytest.raises(error):
        get(scenario.caller.read.remote())
    assert scenario.runs() == CALLS * (1 + retries)


@pytest.mark.long
def test_the_caller_can_cancel_the_repeated_call(scenario):
    scenario.lose_results("single")
    outcome = scenario.begin_reading()
    eventually(lambda: get(scenario.caller.cancel.remote()) or mobula.wait([outcome], timeout=1)[0])
    with pytest.raises(TaskCancelledError):
        get(outcome)


@pytest.mark.long
@pytest.mark.parametrize("method", ["pair", "stream"])
def test_the_results_fail_if_the_actor_is_killed_before_it_repeats_the_calls(scenario, method):
    scenario.lose_results(method)
    outcome = scenario.begin_reading()
    mobula.kill(scenario.echo)
    with pytest.raises((ObjectLostError, RayActorError)):
        get(outcome)
    mobula.kill(scenario.caller)
    await_release()


@pytest.mark.long
@pytest.mark.parametrize(
    ("method", "next_host", "expected"),
    [
        ("single", "other", CALLS),
        ("single", "caller", CALLS),
        ("stream", "caller", sorted(CALLS * 2)),
        ("unfinished", "other", [0, 0, 0]),
    ],
)
def test_the_caller_repeats_the_calls_if_the_intermediate_node_is_lost_too(scenario, method, next_host, expected):
    scenario.lose_results(method, via="middle", next_host=next_host, retries=-1)
    outcome = scenario.begin_reading()
    scenario.kill("middle")
    mobula.wait([outcome], timeout=1)  # The caller's node submits the calls again meanwhile.
    scenario.finish_restart(repeated=[])
    assert get(outcome) == expected
    await_release()


@pytest.mark.long
def test_the_arguments_are_freed_if_the_intermediate_node_reads_a_small_and_a_large_result(scenario):
    scenario.submit("mixed")
    assert list(map(len, get(get(scenario.caller.take_refs.remote())))) == [1, SIZE] * len(CALLS)
    await_release()
