"""An exception that does not fit into a frame arrives whole."""

import gc

import pytest
from support.eventually import eventually

import mobula
from mobula._values import errors
from mobula.util import state

SIZE = 3_000_000


def fail():
    error = KeyError("diverged")
    error.batch = bytes(SIZE)
    raise error from ValueError(bytes(SIZE))


def check(ref):
    with pytest.raises(KeyError) as raised:
        mobula.get(ref, timeout=60)
    assert (len(raised.value.batch), len(raised.value.cause.__cause__.args[0])) == (SIZE, SIZE)


def stored():
    return [o for o in state.list_objects() if o.object_size >= SIZE]


def test_it_lives_as_long_as_its_error(node):
    def catch(refs):
        mobula.get(refs[0])

    def items():
        yield 1
        fail()

    class Broken:
        def __init__(self):
            fail()

    ref = mobula.remote(max_calls=1)(fail).remote()
    check(ref)
    dependent = mobula.remote(lambda _: None).remote(ref)
    nested = mobula.remote(catch).remote([ref])
    mobula.wait([dependent, nested], num_returns=2)
    del ref
    check(dependent)
    with pytest.raises(KeyError, check=lambda e: len(e.batch) == SIZE):
        mobula.get([nested])
    check(list(mobula.remote(items).remote())[1])
    check(mobula.remote(num_returns=2)(items).remote()[1])
    check(list(mobula.get(mobula.remote(num_returns="dynamic")(items).remote()))[1])
    actor = mobula.remote(Broken).remote()
    with pytest.raises(mobula.exceptions.ActorDiedError) as died:
        mobula.get(actor.__ray_ready__.remote())
    assert len(died.value.cause.cause.batch) == SIZE
    del dependent, nested, actor, died
    eventually(lambda: gc.collect() is None or not stored())


def test_it_is_shortened_if_its_object_is_not_available():
    try:
        fail()
    except KeyError as e:
        unstored, lost = (errors.pack_exception(e, store=lambda _, oid=oid: oid) for oid in (None, bytes(20)))
    assert "attribute 'batch' of the exception was not sent" in str(errors.unpack_error(unstored))
    error = errors.unpack_error(lost, lambda _: None)
    assert isinstance(error, KeyError) and not hasattr(error, "batch") and "not available" in error.cause.__notes__[0]
