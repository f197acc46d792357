"""ActorPool where it does more than Ray's: calls with several results, and actors that die."""

from __future__ import annotations

import os

import pytest

import mobula
from mobula.util import ActorPool

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(num_cpus=0)
class Doubler:
    @mobula.method(num_returns=2)
    def both(self, x: int) -> tuple[int, int]:
        return x, 2 * x


def test_calls_may_have_several_results() -> None:
    pool = ActorPool([Doubler.remote() for _ in range(2)])
    assert list(pool.map(lambda actor, v: actor.both.remote(v), range(6))) == [[v, 2 * v] for v in range(6)]
    assert sorted(pool.map_unordered(lambda actor, v: actor.both.remote(v), range(6))) == [[v, 2 * v] for v in range(6)]
    pool.submit(lambda actor, v: actor.both.remote(v), 1)
    assert pool.get_next(timeout=60) == [1, 2]


@mobula.remote(num_cpus=0)
class Mortal:
    def square(self, x: int) -> int:
        if x == 3:
            os._exit(1)
        return x * x


def outcomes_of(pool: ActorPool, ordered: bool) -> list[int | None]:
    """Returns all results, None for one that an actor's death has cost."""
    outcomes: list[int | None] = []
    while pool.has_next():
        try:
            outcomes.append(pool.get_next(timeout=60) if ordered else pool.get_next_unordered(timeout=60))
        except mobula.exceptions.ActorDiedError:
            outcomes.append(None)
    return outcomes


@pytest.mark.parametrize("ordered", [True, False])
def test_an_actor_that_dies_gets_no_more_values(ordered: bool) -> None:
    pool = ActorPool([Mortal.remote() for _ in range(3)])
    for x in range(20):
        pool.submit(lambda actor, v: actor.square.remote(v), x)
    outcomes = outcomes_of(pool, ordered)
    if not ordered:
        outcomes.sort(key=lambda x: 9 if x is None else x)
    assert outcomes == [None if x == 3 else x * x for x in range(20)]


def test_a_pool_without_living_actors_fails_what_is_left_until_it_gets_another_one() -> None:
    pool = ActorPool([Mortal.remote()])
    for x in (2, 3, 4, 5):
        pool.submit(lambda actor, v: actor.square.remote(v), x)
    assert outcomes_of(pool, ordered=True) == [4, None, None, None]
    pool.push(Mortal.remote())
    assert list(pool.map(lambda actor, v: actor.square.remote(v), [4, 5, 6])) == [16, 25, 36]
