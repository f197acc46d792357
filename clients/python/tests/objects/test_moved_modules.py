"""Pickles pass between this version and earlier ones, although modules were renamed."""

from __future__ import annotations

import pickle
import pkgutil
import subprocess
import sys

import pytest

import mobula
from mobula import _values
from mobula.dag import InputNode, MultiOutputNode
from mobula.util.own import Own
from mobula.util.writable_copy import WritableCopy

OF_3CC0805 = (
    "_api:get",
    "_refs:NodeID",
    "_actor:_load_handle",
    "_remote:_blank_function",
    "_msgpack.forms:nano_duration",
    "dag.nodes:DAGInputData",
)
OF_688C983 = (
    "_calls.verbs:get",
    "_calls.nodes:InputNode",
    "_calls.nodes:DAGInputData",
    "_calls.compiled:CompiledDAG",
    "_session.parts:StoreFull",
    "serve._fleet:ServeLauncher",
    "util.own:_open",
)
OF_53CFDA2 = (
    "_calls.display_names:name_output",
    "_documents.curves:Curves",
    "_documents.traffic:History",
    "_options:RayKeywords",
    "_program.capacity:Machine",
    "_program.helper_actors:_create",
    "_program.node_demand:Need",
    "_session.data_status:StageStatus",
    "_session.status:Verbatim",
)


@pytest.mark.quick_cases("_api:get", "_calls.nodes:InputNode", "_documents.curves:Curves")
@pytest.mark.parametrize("earlier", OF_3CC0805 + OF_688C983 + OF_53CFDA2)
def test_a_pickle_of_an_earlier_version_finds_what_has_moved(earlier: str) -> None:
    module, name = earlier.split(":")
    program = f"import pickle; print(pickle.loads(b'cmobula.{module}\\n{name}\\n.').__name__)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == name + "\n"


@pytest.mark.parametrize("earlier", OF_688C983)
def test_a_value_uses_the_name_that_an_earlier_version_knows(earlier: str) -> None:
    definition = pkgutil.resolve_name("mobula." + earlier)
    pickled = _values.dumps(definition)
    assert earlier.encode() in pickled
    assert definition.__module__.encode() not in pickled
    assert pickle.loads(pickled) is definition


def test_the_earlier_name_of_writable_copy_is_an_alias_and_is_used_in_values() -> None:
    assert Own is WritableCopy
    pickled = _values.dumps(WritableCopy)
    assert b"mobula.util.own:Own" in pickled
    assert pickle.loads(pickled) is WritableCopy


def test_a_graph_is_pickled_without_the_new_module_names() -> None:
    with InputNode() as x:
        graph = MultiOutputNode([x[1], x[0]])
    pickled = _values.dumps((graph, mobula.get))
    assert b"_calls.graph" not in pickled and b"_calls.api" not in pickled
    assert pickle.loads(pickled)[0].execute("a", "b") == ["b", "a"]
