"""The names of mobula.util."""

from __future__ import annotations

import importlib

import pytest

import mobula
import mobula.util
from mobula import util


def test_the_node_has_an_address() -> None:
    assert util.get_node_ip_address().count(".") == 3


def test_placement_group_is_the_function_whatever_was_imported() -> None:
    importlib.import_module("mobula.util.placement_group")
    assert callable(mobula.util.placement_group)
    from mobula.util import placement_group

    assert callable(placement_group)


def test_every_name_is_there() -> None:
    for name in util.__all__:
        assert getattr(util, name) is not None, name
    with pytest.raises(AttributeError):
        _ = util.nothing_of_that_name
