"""Stubs that know an actor's class from an earlier module are compared with the module that has it now."""

from __future__ import annotations

import sys
from types import ModuleType, SimpleNamespace

import pytest

from mobula._calls.call import METHOD
from mobula._gen import task_pb2
from mobula._session.process import process
from mobula._worker import contract


def test_a_contract_is_compared_with_the_module_of_the_running_class(monkeypatch: pytest.MonkeyPatch) -> None:
    compared: list[str] = []
    for name in ("shop", "carts"):
        monkeypatch.setitem(sys.modules, name, ModuleType(name))
    actor = task_pb2.Template(**{"class": "carts.Cart"})
    monkeypatch.setattr(process, "worker", SimpleNamespace(actor_template=actor))
    monkeypatch.setattr(contract, "_compare", lambda module, _: compared.append(module))
    contract.entry(
        task_pb2.Template(kind=METHOD, name="shop.Cart.add", contract="Cart.add()", **{"class": "shop.Cart"})
    )
    assert compared == ["carts"]
