"""Remote functions: how they are made, called and what they return."""

from __future__ import annotations

import os

import pytest
import ray

pytestmark = pytest.mark.usefixtures("cluster")


def test_a_call_returns_a_ref_at_once_and_get_its_value():
    @ray.remote
    def add(a, b):
        return a + b

    ref = add.remote(1, 2)
    assert isinstance(ref, ray.ObjectRef)
    assert ray.get(ref) == 3


@pytest.mark.parametrize(
    ("args", "kwargs", "expected"),
    [
        ((1,), {}, (1, 2, (), 3, {})),
        ((1, 5), {}, (1, 5, (), 3, {})),
        ((1, 5, 6, 7), {"k": 8, "z": 9}, (1, 5, (6, 7), 8, {"z": 9})),
        ((), {"a": 1, "b": 4}, (1, 4, (), 3, {})),
        ((1,), {"other": None}, (1, 2, (), 3, {"other": None})),
    ],
)
def test_arguments_are_bound_as_python_binds_them(args, kwargs, expected):
    @ray.remote
    def f(a, b=2, *rest, k=3, **named):
        return a, b, rest, k, named

    assert ray.get(f.remote(*args, **kwargs)) == expected


def test_remote_is_a_function_too():
    def double(x):
        return 2 * x

    assert ray.get(ray.remote(double).remote(4)) == 8
    assert ray.get(ray.remote(num_cpus=2)(double).remote(5)) == 10
    assert ray.get(ray.remote(lambda x: x + 1).remote(1)) == 2


@pytest.mark.mobula_only("Ray shows the documentation of its own class instead")
def test_documentation_and_name_survive():
    @ray.remote
    def documented(x):
        """Says what it does."""
        return x

    assert documented.__doc__ == "Says what it does."
    assert documented.__name__ == "documented"


def test_tasks_run_in_other_processes():
    @ray.remote
    def pid():
        return os.getpid()

    assert ray.get(pid.remote()) != os.getpid()


def test_closures_and_globals_are_captured_when_the_function_is_first_called():
    base = 10

    @ray.remote
    def f(x):
        return base + x

    assert ray.get(f.remote(1)) == 11
    base = 20
    assert ray.get(f.remote(1)) == 11


def test_recursion_through_the_own_name():
    @ray.remote
    def fibonacci(n):
        return n if n < 2 else sum(ray.get([fibonacci.remote(n - 1), fibonacci.remote(n - 2)]))

    assert ray.get(fibonacci.remote(6)) == 8


def test_tasks_call_tasks_deeper_than_there_are_cpus():
    @ray.remote
    def nested(n):
        return 0 if n == 0 else 1 + ray.get(nested.remote(n - 1))

    assert ray.get(nested.remote(8)) == 8


def test_mutual_recursion():
    @ray.remote
    def even(n):
        return True if n == 0 else ray.get(odd.remote(n - 1))

    @ray.remote
    def odd(n):
        return False if n == 0 else ray.get(even.remote(n - 1))

    assert ray.get(even.remote(4)) is True


def test_several_returns_are_a_list_of_refs():
    @ray.remote(num_returns=3)
    def three():
        return 1, "two", [3]

    a, b, c = three.remote()
    assert ray.get([a, b, c]) == [1, "two", [3]]
    assert ray.get(b) == "two"


def test_several_returns_may_come_from_a_list_or_a_generator():
    @ray.remote(num_returns=2)
    def listed():
        return [1, 2]

    @ray.remote(num_returns=2)
    def yielded():
        yield 1
        yield 2

    assert ray.get(listed.remote()) == [1, 2]
    assert ray.get(yielded.remote()) == [1, 2]


def test_results_that_are_too_few_or_none_are_an_error_of_each():
    @ray.remote(num_returns=3)
    def same(x):
        return x

    for value, error, words in (
        ((1, 2), ValueError, "Task returned 2 objects, but num_returns=3"),
        (1, TypeError, "has no len"),
    ):
        for ref in same.remote(value):
            with pytest.raises(error, match=words):
                ray.get(ref)


def test_no_returns_returns_none():
    @ray.remote(num_returns=0)
    def nothing():
        pass

    assert nothing.remote() is None


def test_options_override_without_changing_the_function():
    @ray.remote
    def pair():
        return 1, 2

    a, b = pair.options(num_returns=2).remote()
    assert ray.get([a, b]) == [1, 2]
    assert ray.get(pair.remote()) == (1, 2)


def test_none_and_default_values_come_back():
    @ray.remote
    def f(x=None):
        return x

    assert ray.get(f.remote()) is None
    assert ray.get(f.remote(None)) is None
    assert ray.get(f.remote(0)) == 0


def test_classes_defined_in_the_program_travel_by_value():
    class Point:
        def __init__(self, x, y):
            self.x = x
            self.y = y

        def norm(self):
            return self.x**2 + self.y**2

    @ray.remote
    def f(point):
        return point.norm(), point

    norm, back = ray.get(f.remote(Point(1, 2)))
    assert norm == 5
    assert (back.x, back.y) == (1, 2)
    assert isinstance(back, Point)


def test_remote_function_can_be_passed_and_returned():
    @ray.remote
    def inner(x):
        return x + 1

    @ray.remote
    def outer(f, x):
        return ray.get(f.remote(x)), f

    value, f = ray.get(outer.remote(inner, 1))
    assert value == 2
    assert ray.get(f.remote(5)) == 6


def test_static_methods_of_classes_can_be_remote():
    class Tool:
        @staticmethod
        @ray.remote
        def double(x):
            return 2 * x

    assert ray.get(Tool.double.remote(3)) == 6


def test_state_of_arguments_is_not_shared():
    @ray.remote
    def append(items):
        items.append(1)
        return items

    items = [0]
    assert ray.get(append.remote(items)) == [0, 1]
    assert items == [0]


def test_a_worker_runs_many_tasks():
    @ray.remote
    def pid():
        return os.getpid()

    assert len({ray.get(pid.remote()) for _ in range(20)}) < 20


@pytest.mark.parametrize("most", [1, 2])
def test_max_calls_ends_the_worker(most):
    @ray.remote(max_calls=most)
    def pid():
        return os.getpid()

    pids = [ray.get(pid.remote()) for _ in range(5)]
    assert max(pids.count(pid) for pid in pids) <= most


@pytest.mark.parametrize(
    "way", ["remote", pytest.param("bind", marks=pytest.mark.mobula_only("Ray's bind takes self for its own"))]
)
def test_parameters_may_have_any_name(way):
    @ray.remote
    def call(self, args=None, kwargs=None, **others):
        return self, args, kwargs, others

    made = getattr(call, way)(self=1, args=2, kwargs=3, function=4)
    assert ray.get(made if way == "remote" else made.execute()) == (1, 2, 3, {"function": 4})
