"""Before generated stubs can call a module, the node compares their contract with the module's annotations."""

from __future__ import annotations

import functools
import importlib
import json
import sys
from typing import TYPE_CHECKING

from mobula._calls.call import CONNECT, METHOD
from mobula._schema.module import as_served
from mobula._session.ask import ask
from mobula._session.process import process
from mobula._worker import portable
from mobula._worker.run import Entry

if TYPE_CHECKING:
    from mobula._gen import task_pb2, value_pb2

_SCHEMA_MAX = 1000 << 10  # with the contract: they go in one frame


def entry(template: task_pb2.Template) -> Entry:
    """Loads a template that has a contract.

    Raises RefusalError if its module does not keep that, and what loading it raises.
    """
    if template.name.endswith(CONNECT):
        made = Entry(
            template,
            lambda: _compare(importlib.import_module(template.name.rpartition(".")[0]).__name__, template.contract),
        )
        # what the module has loaded and seen here, without the resources of its calls, goes with the process
        made.max_calls = 1
        return made
    function = None if template.kind == METHOD else portable.find(template.name)
    module = _served_name(template).removesuffix("." + template.contract.partition("(")[0])
    if module in sys.modules and module != "__main__":  # else it is an actor whose class came by value
        _compare(module, template.contract)
    return Entry(template, function)


def _served_name(template: task_pb2.Template) -> str:
    """Returns the name of the code that serves a call. The stubs may know an actor's class from an earlier module."""
    actor = process.worker.actor_template if process.worker is not None else None
    if template.kind != METHOD or actor is None:
        return template.name
    known, served = getattr(template, "class"), getattr(actor, "class")
    has_moved = known.rpartition(".")[2] == served.rpartition(".")[2] and template.name.startswith(f"{known}.")
    return f"{served}{template.name.removeprefix(known)}" if has_moved else template.name


def _compare(module: str, contract: str) -> None:
    file = getattr(sys.modules[module], "__file__", None)
    # without one the module is missing here, and a mere folder has its name: maybe that of its stubs
    schema = file and _schema(module)
    if schema and len(schema) + len(contract.encode()) <= _SCHEMA_MAX:
        ask(served_module={"schema": schema, "contract": contract, "file": file}, refused=_refusal)


@functools.cache
def _schema(module: str) -> str:
    try:
        return json.dumps(as_served(module), separators=(",", ":"))
    except Exception as e:  # of the user's objects, which are looked into
        print(
            f"mobula: {module} is not compared with the stubs of its callers, because it cannot be described: {e!r}",
            file=sys.stderr,
        )
        return ""


def _refusal(error: value_pb2.ErrorValue) -> Exception:
    return portable.RefusalError(error.kind, error.execution, error.message, error.hint)
