"""Every function that takes the quantity of a resource refuses one that is not finite, and names the resource."""

import math

import pytest

import mobula
from mobula.util import placement_group

pytestmark = pytest.mark.parametrize("quantity", [math.nan, math.inf])


def task():
    pass


class Actor:
    pass


@pytest.mark.parametrize("target", [task, Actor])
@pytest.mark.parametrize("name", ["num_cpus", "num_gpus", "memory", "disk"])
def test_the_options_of_a_call(target, name, quantity):
    options = {"resources": {name: quantity}} if name == "disk" else {name: quantity}
    with pytest.raises(ValueError, match=f"{name} must be a finite number, not {quantity}"):
        mobula.remote(**options)(target)
    with pytest.raises(ValueError, match=f"{name} must be a finite number, not {quantity}"):
        mobula.remote(target).options(**options)


@pytest.mark.parametrize("name", ["CPU", "memory", "disk"])
def test_the_bundles_of_a_placement_group(name, quantity):
    with pytest.raises(ValueError, match=f"{name} must be a finite number, not {quantity}"):
        placement_group([{name: quantity}])


@pytest.mark.parametrize("name", ["num_cpus", "num_gpus", "object_store_memory", "_memory", "disk"])
def test_the_resources_of_a_new_node(name, quantity):
    mobula.shutdown()
    options = {"resources": {name: quantity}} if name == "disk" else {name: quantity}
    with pytest.raises(ValueError, match=f"{name.lstrip('_')} must be a finite number, not {quantity}"):
        mobula.init(address="local", **options)
    assert not mobula.is_initialized()
