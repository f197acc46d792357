"""Ownership transfer and lineage reconstruction after a node is lost: for nested tasks and actors, finished streams and
results of dead actors.
"""

import gc
import os
import random
import signal

import pytest
from support.eventually import eventually

import mobula
from mobula import exceptions
from mobula.util import state
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

FAR = {"num_cpus": 0, "resources": {"far": 0.25}}
RESTARTABLE = {"max_restarts": -1, "max_task_retries": -1}
LARGE = 200_000

pytestmark = pytest.mark.short_lease


def get(refs):
    return mobula.get(refs, timeout=60)


def made(refs):
    """Waits for results without fetching them."""
    assert not mobula.wait(refs, num_returns=len(refs), timeout=60, fetch_local=False)[1]
    return refs


@mobula.remote(**FAR)
def far(function, *arguments):
    return function(*arguments)


@mobula.remote(num_cpus=0)
class Keeper:
    def __init__(self, kept):
        self.kept = kept

    def times(self, count):
        return self.kept * count

    def stream(self, count):
        for _ in range(count):
            yield self.kept * LARGE


@pytest.fixture(scope="module")
def lose(module_cluster):
    """Kills the far node, and starts another in its place."""
    module_cluster.add_node(num_cpus=1)
    module_cluster.connect()
    nodes = [module_cluster.add_node(resources={"far": 1})]

    def replace(graceful=False, meanwhile=None):
        try:
            if meanwhile:
                os.kill(nodes[0]._node.pid, signal.SIGKILL)
                meanwhile()
        finally:
            module_cluster.remove_node(nodes.pop(), allow_graceful=graceful)
            nodes.append(module_cluster.add_node(resources={"far": 1}))

    return replace


def chain(length):
    ref = mobula.put(b"\0")
    for _ in range(length):
        ref = far.remote(lambda before: bytes([before[0] + 1]) * LARGE, ref)
    return [ref]


@pytest.mark.quick_cases("False")
@pytest.mark.parametrize("graceful", [False, True])
def test_a_chain_of_tasks_outlives_its_owner(lose, graceful):
    refs = get(far.remote(lambda: made(chain(5))))
    lose(graceful)
    made(refs)
    lose(graceful)
    assert get(refs) == [b"\5" * LARGE]


@pytest.mark.long
def test_thousands_of_refs_outlive_their_owner(lose):
    refs = get(far.remote(lambda: [far.remote(abs, -i) for i in range(3000)]))
    # The listing waits until the node's lineage records are committed; refs wait at most one second.
    get(far.remote(lambda: mobula.util.list_named_actors()))
    lose()
    assert get(refs) == list(range(3000))


def test_one_of_two_results_was_read(lose):
    first, second = get(far.remote(lambda: far.options(num_returns=2).remote(lambda: (b"a" * LARGE, b"b" * LARGE))))
    get(first)
    lose()
    assert get(far.remote(lambda a, b: a[:1] + b[:1], first, second)) == b"ab"


@pytest.mark.long
def test_one_of_two_results_is_short(lose):
    both = far.remote(lambda: made(far.options(num_returns=2).remote(lambda: (1, b"b" * LARGE))))
    made([both])
    lose()
    assert get(get(both)[1]) == b"b" * LARGE
    assert get(get(both)[0]) == 1


@pytest.mark.long
def test_a_result_that_only_its_node_could_make_has_an_error(lose):
    node = get(far.remote(lambda: mobula.get_runtime_context().get_node_id()))
    refs = made(
        [far.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node, soft=False)).remote(bytes, LARGE)]
    )
    lose(graceful=True)
    with pytest.raises(exceptions.TaskUnschedulableError):
        get(refs)


def test_what_may_not_run_again_is_lost(lose):
    once, put, actor = get(
        far.remote(
            lambda: (far.options(max_retries=0).remote(bytes, LARGE), mobula.put(bytes(LARGE)), Keeper.remote(1))
        )
    )
    lose()
    for ref in (once, put):
        with pytest.raises(exceptions.ObjectLostError):
            get(ref)
    with pytest.raises(exceptions.ActorDiedError):
        get(actor.times.remote(1))


@pytest.mark.quick_cases("False")
@pytest.mark.filterwarnings("ignore:node .* did not answer")
@pytest.mark.parametrize("graceful", [False, True])
def test_an_actor_outlives_its_owner_with_its_name(lose, graceful):
    name = f"kept {graceful}"
    actor = get(far.remote(lambda: Keeper.options(name=name, **FAR, **RESTARTABLE).remote("a")))
    assert get(actor.times.remote(1)) == "a"
    for _ in range(2):
        lose(graceful)
        assert get([actor.times.remote(2), mobula.get_actor(name).times.remote(3)]) == ["aa", "aaa"]
    assert [a.state for a in state.list_actors(raise_on_missing_output=False) if a.name == name] == ["ALIVE"]


@pytest.mark.long
def test_an_actor_is_found_by_its_name_while_it_is_taken_over(lose):
    handles = [get(far.remote(lambda: Keeper.options(name="sought", **FAR, **RESTARTABLE).remote("a")))]
    assert get(handles[0].times.remote(1)) == "a"
    lose(meanwhile=lambda: handles.append(mobula.get_actor("sought")))
    assert get([handle.times.remote(2) for handle in handles]) == ["aa", "aa"]


@pytest.mark.quick_cases("1")
@pytest.mark.parametrize("ahead", [-1, 1])
def test_items_outlive_their_stream(lose, ahead):
    @mobula.remote(**FAR, _generator_backpressure_num_objects=ahead)
    def items():
        for i in range(6):
            yield bytes([i]) * LARGE

    refs = list(items.remote())[1:]
    get(refs[0])
    lose()
    assert get(far.remote(lambda inside: get(inside[0])[0], refs[1:2])) == 2
    made(refs)
    lose()
    assert get([far.remote(min, ref) for ref in refs]) == [1, 2, 3, 4, 5]


def test_results_outlive_their_actor(lose):
    actor = Keeper.options(**FAR, **RESTARTABLE).remote(mobula.put(b"a"))
    refs = made([actor.times.remote(LARGE), *actor.stream.remote(2)])
    del actor
    for _ in range(2):
        get(far.remote(len, refs[0]))
        lose()
    assert get(refs) == [b"a" * LARGE] * 3


@pytest.mark.long
def test_losses_at_any_moment(lose):
    luck = random.Random(1)
    for _ in range(8):
        parents = [far.remote(lambda: (chain(3), Keeper.options(**RESTARTABLE).remote(7))) for _ in range(3)]
        given = get(parents[: luck.randrange(1, 4)])
        calls = [actor.times.remote(2) for _, actor in given]
        mobula.wait(calls, timeout=luck.random() / 10)
        lose()
        assert get(calls) == [14] * len(given)
        assert [get(refs[0])[0] for refs, _ in get(parents)] == [3, 3, 3]


def test_a_lost_object_raises_the_class_that_ray_raises(lose):
    once = made(
        [far.options(max_retries=0).remote(bytes, LARGE), Keeper.options(**FAR).remote(b"a").times.remote(LARGE)]
    )
    (put,) = get(far.remote(lambda: [mobula.put(bytes(LARGE))]))
    lose()
    for ref in once:
        with pytest.raises(exceptions.ObjectReconstructionFailedError):
            get(ref)
    with pytest.raises(exceptions.OwnerDiedError):
        get(put)


def test_a_large_exception_arrives_from_another_node_and_is_freed(lose):
    def fail(*_):
        raise KeyError(bytes(10 * LARGE))

    refs = [far.remote(fail), Keeper.options(**FAR).remote(1).__ray_call__.remote(fail)]
    refs.append(far.remote(len, refs[0]))
    while refs:
        with pytest.raises(KeyError) as raised:
            get(refs.pop())
        assert len(raised.value.args[0]) == 10 * LARGE
    del raised
    eventually(lambda: gc.collect() is None or all(o.object_size < LARGE for o in state.list_objects()))


def test_an_actor_that_may_restart_only_on_a_dead_node_fails(lose):
    node = get(far.remote(lambda: mobula.get_runtime_context().get_node_id()))
    keeper = Keeper.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node, soft=False), **RESTARTABLE).remote(
        1
    )
    assert get(keeper.times.remote(2)) == 2
    lose()
    with pytest.raises(exceptions.ActorUnschedulableError, match=f"there is no node {node}"):
        get(keeper.times.remote(2))
