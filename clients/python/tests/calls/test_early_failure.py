"""A call that returns all values or raises does not wait for a slow value once another has failed."""

import threading

import pytest

import mobula
from mobula.dag import InputNode, MultiOutputNode

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(num_cpus=0)
class Rank:
    def step(self, fails, *_):
        if fails:
            raise KeyError("bad batch")
        threading.Event().wait()


@pytest.fixture
def ranks():
    actors = [Rank.remote() for _ in range(3)]
    yield actors
    for actor in actors:
        mobula.kill(actor)


def test_a_call_fails_with_an_argument_although_an_earlier_argument_is_slow(ranks):
    slow, failed = ranks[0].step.remote(False), ranks[1].step.remote(True)
    for ref in mobula.remote(lambda *_: None).remote(slow, failed), ranks[2].step.remote(slow, failed):
        with pytest.raises(KeyError):
            mobula.get(ref, timeout=60)


@pytest.mark.parametrize("compiles", [False, True])
def test_the_outputs_of_a_graph_fail_with_a_later_output(ranks, compiles):
    with InputNode() as given:
        graph = MultiOutputNode([ranks[0].step.bind(False, given), ranks[1].step.bind(True, given)])
    graph = graph.experimental_compile() if compiles else graph
    with pytest.raises(KeyError):
        mobula.get(graph.execute(1), timeout=60)
