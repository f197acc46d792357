"""Version 0.3.0 stores neither the checkpoints of a detached actor nor, after the first of them, the actor itself.

MOBULA_EARLIER_BINARY must be that version.
"""

import pytest
from machines import connected, find, start_node
from support.eventually import SECONDS
from support.nodes import nodes

import mobula

pytestmark = pytest.mark.long


def create(name, *, saves):
    @mobula.remote(num_cpus=0, lifetime="detached", max_restarts=-1, max_task_retries=-1)
    class Counter:
        count = 0

        def add(self):
            self.count += 1
            return self.count

        def __checkpoint__(self):
            return self.count if saves else None

        def __restore__(self, count):
            self.count = count

    return Counter.options(name=name).remote()


def add(counter):
    return mobula.get(counter.add.remote(), timeout=SECONDS)


@pytest.mark.parametrize("upgrade", [False, True], ids=["the same version", "this version"])
def test_an_actor_that_has_saved_a_checkpoint_must_be_created_again(binary, earlier, upgrade):
    with nodes(binary) as group:
        node = start_node(group, earlier, "node", "up")
        with connected(node):
            assert [add(create("saved", saves=True)), add(create("plain", saves=False))] == [1, 1]
        node.stop()

        with connected(start_node(group, binary if upgrade else earlier, "node", "up")):
            assert add(find(mobula.get_actor, "plain")) == 1
            assert mobula.util.list_named_actors() == ["plain"]
            assert add(create("saved", saves=True)) == 1
