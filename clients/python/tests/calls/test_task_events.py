"""The option enable_task_events of an actor is the default of its methods."""

import pytest
from support.eventually import eventually

import mobula
from mobula.util import state

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(num_cpus=0)
class Worker:
    def plain(self):
        return mobula.get_runtime_context().get_task_id()

    @mobula.method(enable_task_events=True)
    def listed(self):
        return self.plain()


@mobula.remote(num_cpus=0)
def call_plain(worker):
    return mobula.get(worker.plain.remote())


def test_an_actor_without_task_events_has_no_calls_in_the_history_unless_a_call_asks_for_it():
    quiet = Worker.options(name="quiet", enable_task_events=False).remote()
    usual = Worker.remote()
    hidden = mobula.get([quiet.plain.remote(), mobula.get_actor("quiet").plain.remote(), call_plain.remote(quiet)])
    shown = mobula.get(
        [quiet.listed.remote(), quiet.plain.options(enable_task_events=True).remote(), usual.plain.remote()]
    )

    def listed():
        return {task.task_id for task in state.list_tasks(limit=1000)}

    eventually(lambda: listed() >= set(shown))
    assert listed().isdisjoint(hidden)
