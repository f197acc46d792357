"""What programs for Ray rely on, and nobody would think of."""

from __future__ import annotations

import os

import pytest
import ray
from ray.exceptions import ActorDiedError, RayTaskError, TaskCancelledError, WorkerCrashedError

pytestmark = pytest.mark.usefixtures("cluster")


@ray.remote(num_cpus=0)
class Counter:
    def __init__(self):
        self.value = 3  # hides the method on the instance

    def value(self):
        return self.value

    def end(self):
        os._exit(1)


@ray.remote(num_cpus=0)
def same(x):
    return x


@ray.remote(num_cpus=0, max_retries=0)
def die():
    os._exit(1)


def test_a_call_means_the_method_of_the_class():
    assert ray.get(Counter.remote().value.remote(), timeout=60) == 3


def test_a_failed_argument_is_a_task_error_of_its_own_class_too():
    waits = same.options(resources={"token": 2}).remote(same.options(resources={"nothing": 1}).remote(1))
    ray.cancel(waits)
    for argument, kind in (
        (Counter.remote().end.remote(), ActorDiedError),
        (die.remote(), WorkerCrashedError),
        (waits, TaskCancelledError),
    ):
        for ref in (same.remote(argument), same.remote(same.remote(argument))):
            with pytest.raises(kind) as raised:
                ray.get(ref, timeout=60)
            assert isinstance(raised.value, RayTaskError)
            assert isinstance(raised.value.cause, kind)


def _twice(submit):
    return lambda args, kwargs: (submit([args[0], args[0]], {}), kwargs)


def test_an_invocation_decorator_sees_the_arguments_before_anybody_checks_them():
    def add(a, b):
        return a + b

    class Adder:
        def add(self, a, b):
            return a + b

    add.__ray_invocation_decorator__ = Adder.add.__ray_invocation_decorator__ = _twice
    for call in (ray.remote(add), ray.remote(Adder).remote().add):
        ref, rest = call.remote(3, note=1)
        assert (ray.get(ref, timeout=60), rest) == (6, {"note": 1})


def test_a_subclass_of_an_actor_class_is_refused_in_rays_words():
    with pytest.raises(TypeError, match="is not currently supported"):

        class Derived(Counter):
            pass
