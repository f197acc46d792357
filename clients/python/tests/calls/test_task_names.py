"""Many calls of one function, each with a name of its own."""

import os

import pytest

import mobula
from mobula.util import state

pytestmark = pytest.mark.usefixtures("node")


def test_a_function_is_loaded_once_for_all_of_its_options():
    calls = []

    @mobula.remote
    def count():
        calls.append(1)
        return os.getpid(), len(calls)

    assert len(set(mobula.get([count.options(name=f"call {i}").remote() for i in range(30)]))) == 30


@pytest.mark.parametrize("node_applies_names", [True, False])
def test_every_task_has_its_name_although_most_share_a_template(node_applies_names, monkeypatch):
    from mobula._session.process import session

    @mobula.remote
    def identify(argument):
        context = mobula.get_runtime_context()
        return context.get_task_id(), context.get_task_name()

    if not node_applies_names:
        monkeypatch.setattr(session(), "submit_names", False)
    names = [f"größe {'x' * i}" for i in range(200)]
    variants = [identify.options(name=name, **({} if i % 3 else {"num_returns": 1})) for i, name in enumerate(names)]
    answers = dict(mobula.get([variant.remote(i if i % 2 else {i}) for i, variant in enumerate(variants)]))
    assert list(answers.values()) == names
    assert {task.task_id: task.name for task in state.list_tasks(limit=1000) if task.task_id in answers} == answers
    assert len({variant._call.template for variant in variants}) == (65 if node_applies_names else 200)
