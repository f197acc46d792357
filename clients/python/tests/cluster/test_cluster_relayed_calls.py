"""A handle is passed from node to node, so its calls go back along that route.

Then the actor is restarted, often by a node of the route.
"""

import itertools
import os
import subprocess
import time

import pytest
from support.eventually import eventually

import mobula
from mobula.util import state
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy


def define():
    @mobula.remote(num_cpus=0, resources={"host": 1}, max_restarts=1)
    class Journal:
        last = None

        def append(self, number):
            assert self.last in (None, number - 1), f"call {number} follows call {self.last}"
            self.last = number
            return os.getpid(), number, bytes(200_000 if number % 5 == 0 else 0)

        def stream(self, number):
            yield self.append(number)

    def read(number, call):
        (ref,) = [call] if isinstance(call, mobula.ObjectRef) else call
        pid, answer, _ = mobula.get(ref)
        assert answer == number
        return pid

    @mobula.remote(num_cpus=0, max_retries=0)
    def call_until_restart(journal, route, begun):
        if route:
            return mobula.get(call_until_restart.options(resources={route[0]: 1}).remote(journal, route[1:], begun))
        first = read(0, journal.append.remote(0))
        begun.touch()
        calls = []
        after = 0
        for number in itertools.count(1):
            calls.append((number, (journal.append if number % 3 else journal.stream).remote(number)))
            time.sleep(0.005)
            while calls and (after >= 50 or mobula.wait([calls[0][1]], timeout=0)[0]):
                after += read(*calls.pop(0)) != first
            if after >= 50:
                return "restarted"

    return Journal, call_until_restart


def start(cluster, names, next_host):
    """Starts the head, the actor's first node and the named nodes."""
    return {
        name: cluster.add_node(num_cpus=1, resources={name: 1, "host": int(name in ("old", next_host))})
        for name in dict.fromkeys(["head", "old", next_host, *names])
    }


def create_detached(journals, node):
    with mobula.init(node.directory, namespace="kept"):
        mobula.get(journals.options(name="journal", lifetime="detached").remote().append.remote(-1))


def cases():
    for case in itertools.product(
        ["head", "head,other", "other,head"], ["head", "other", "driver"], ["detached", "owned"], ["drain", "kill"]
    ):
        marks = [] if case == ("head,other", "head", "detached", "drain") else [pytest.mark.long]
        yield pytest.param(*case, marks=[*marks, pytest.mark.short_lease] if "kill" in case else marks)


@pytest.mark.long
@pytest.mark.parametrize(("route", "next_host", "lifetime", "event"), list(cases()))
def test_the_next_incarnation_gets_each_call_once_and_in_order(
    binary, cluster, tmp_path, route, next_host, lifetime, event
):
    journals, call_until_restart = define()
    journals = journals.options(max_task_retries=int(event == "kill"))
    nodes = start(cluster, ["driver", *route.split(",")], next_host)
    if lifetime == "detached":
        create_detached(journals, nodes["old"])
    mobula.init(nodes["driver"].directory, namespace="kept")
    on_old = NodeAffinitySchedulingStrategy(nodes["old"].node_id, soft=True)
    journal = (
        mobula.get_actor("journal") if lifetime == "detached" else journals.options(scheduling_strategy=on_old).remote()
    )
    outcome = call_until_restart.options(resources={"driver": 1}).remote(journal, route.split(","), tmp_path / "begun")
    eventually((tmp_path / "begun").exists, "the calls have begun")
    if event == "drain":
        subprocess.run(
            [binary, "drain", nodes["old"].node_id, "--address", nodes["head"].directory, "--timeout", "100s"],
            check=True,
        )
    else:
        cluster.remove_node(nodes["old"], allow_graceful=False)
    assert mobula.get(outcome, timeout=60) == "restarted"
    eventually(lambda: all(o.object_size < 200_000 for o in state.list_objects(limit=10_000)), "the results are freed")


@pytest.mark.long
@pytest.mark.short_lease
@pytest.mark.parametrize("next_host", ["head", "other"])
def test_a_retried_stream_replaces_the_items_that_were_lost_unread(cluster, tmp_path, next_host):
    @mobula.remote(num_cpus=0, resources={"host": 1}, max_restarts=1, max_task_retries=1)
    class Source:
        def stream(self):
            yield bytes(200_000)
            if not mobula.get_runtime_context().was_current_actor_reconstructed:
                time.sleep(300)
            yield b"last"

    @mobula.remote(num_cpus=0, max_retries=0)
    def read(source, route):
        if route:
            return mobula.get(read.options(resources={route[0]: 1}).remote(source, route[1:]))
        stream = source.stream.remote()
        first = next(stream)
        (tmp_path / "begun").touch()
        return [len(item) for item in mobula.get([first, *stream])]

    nodes = start(cluster, ["driver", "other"], next_host)
    mobula.init(nodes["driver"].directory)
    source = Source.options(
        scheduling_strategy=NodeAffinitySchedulingStrategy(nodes["old"].node_id, soft=True)
    ).remote()
    outcome = read.options(resources={"driver": 1}).remote(source, ["head", "other"])
    eventually((tmp_path / "begun").exists, "the first item has arrived")
    cluster.remove_node(nodes["old"], allow_graceful=False)
    assert mobula.get(outcome, timeout=60) == [200_000, 4]
