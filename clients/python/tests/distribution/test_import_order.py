"""The folders of the package are layers: a module imports only from its own layer and from lower layers.

`_calls` has no import cycle.
"""

from __future__ import annotations

import ast
import graphlib
from collections.abc import Iterator
from pathlib import Path

import mobula

PACKAGE = Path(mobula.__file__).parent

# The lowest layer comes first. Public modules are above all of these layers, and the entry points of processes are
# above everything.
ORDER = (
    "_storage",
    "_wire",
    "_values",
    "_session",
    "_runtime_env",
    "_calls",
    "_schema",
    "_worker",
    "_program",
    "_debug",
)
BOTTOM = (
    "_annotations", "_cloudpickle", "_extras", "_fast", "_gen", "_machine", "_moved", "_names", "_notebook",
    "_platform", "_syntax", "_task_error", "_version", "exceptions",
)  # fmt: skip
# The libraries use them, and the table of options names their classes.
BESIDE_PUBLIC = ("_documents", "_options", "_torch_store")
ENTRY = ("__main__", "_bench_process", "_cli", "_compare", "_debug_command", "_gpu_check", "_worker_process", "_zygote")

# Graphs call remote functions and actors, whose ``.bind()`` creates graph nodes. This import is inside functions.
LATE_IMPORT_FOR_BIND = ("mobula._calls.bind", "mobula._calls.graph.nodes")

MODULES = {
    ".".join(("mobula", *path.relative_to(PACKAGE).with_suffix("").parts)).removesuffix(".__init__"): path
    for path in sorted(PACKAGE.rglob("*.py"))
    if "_gen" not in path.parts
}


def height(module: str) -> int:
    """Returns the layer of a module."""
    top = module.split(".")[1] if "." in module else ""
    if top in BOTTOM:
        return -1
    if top in ENTRY:
        return len(ORDER) + 1
    return ORDER.index(top) if top in ORDER else len(ORDER)


def imported(node: ast.AST) -> Iterator[str]:
    """Yields the modules of this package that the code imports.

    Imports inside functions count, and imports for type checkers do not.
    """
    if isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING":
        for child in node.orelse:
            yield from imported(child)
        return
    if isinstance(node, ast.ImportFrom):
        assert node.level == 0 and node.module is not None, "these tests understand only absolute imports"
        if node.module.split(".")[0] == "mobula":
            for name in node.names:
                submodule = f"{node.module}.{name.name}"
                yield submodule if node.module == "mobula" or submodule in MODULES else node.module
    elif isinstance(node, ast.Import):
        yield from (name.name for name in node.names if name.name.split(".")[0] == "mobula")
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):  # An import is a statement.
            yield from imported(child)


def imports_of(module: str) -> set[str]:
    return set(imported(ast.parse(MODULES[module].read_text(encoding="utf-8"))))


def cycle_in(graph: dict[str, set[str]]) -> list[str]:
    """Returns the modules of one import cycle, each of which imports the next, or an empty list."""
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as e:
        return list(reversed(e.args[1]))
    return []


def test_a_module_imports_from_its_own_folder_and_from_those_below() -> None:
    above = [
        f"{name} imports {other}"
        for name in MODULES
        for other in sorted(imports_of(name))
        if height(other) > height(name)
    ]
    assert not above, "\n".join(["these imports are from a higher layer:", *above])


def test_calls_has_no_import_cycle_except_through_the_late_import_for_bind() -> None:
    graph = {name: imports_of(name) for name in MODULES if name.startswith("mobula._calls")}
    importer, target = LATE_IMPORT_FOR_BIND
    assert cycle_in(graph), "the late import for .bind no longer needs an exception"
    graph[importer].remove(target)
    assert not cycle_in(graph), " imports ".join(cycle_in(graph))


def test_every_private_module_has_a_place_in_the_order() -> None:
    private = {
        path.stem
        for path in PACKAGE.iterdir()
        if path.stem.startswith("_") and (path.suffix == ".py" or (path / "__init__.py").exists())
    }
    assert private - {"__init__", "__pycache__"} <= {*ORDER, *BOTTOM, *BESIDE_PUBLIC, *ENTRY}
