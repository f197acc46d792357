"""The folders of the package are layers: a module imports only from its own layer and from lower layers.

`_calls` has no import cycle.
"""

from __future__ import annotations

import ast
import functools
import graphlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import mobula

PACKAGE = Path(mobula.__file__).parent

# The lowest layer comes first. Public modules are above all of these layers, and the entry points of processes are
# above everything.
ORDER = (
    "_storage",
    "_wire",
    "_values",
    "_release",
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
INTERFACE = "_library_api"  # It is above the layers of the core, and below the public modules.
BESIDE_PUBLIC = ("_network_bench",)  # It uses public modules, and a public module starts it.
LIBRARIES = ("air", "data", "rl", "serve", "train", "tune")
ENTRY = ("__main__", "_bench_process", "_cli", "_compare", "_debug_command", "_gpu_check", "_worker_process", "_zygote")

# Graphs call remote functions and actors, whose ``.bind()`` creates graph nodes. This import is inside functions.
LATE_IMPORT_FOR_BIND = ("mobula._calls.bind", "mobula._calls.graph.nodes")

MODULES = {
    ".".join(("mobula", *path.relative_to(PACKAGE).with_suffix("").parts)).removesuffix(".__init__"): path
    for path in sorted(PACKAGE.rglob("*.py"))
    if "_gen" not in path.parts
}


def top_of(module: str) -> str:
    """Returns the folder or the file directly below the package that a module is in."""
    return module.split(".")[1] if "." in module else ""


def height(module: str) -> int:
    """Returns the layer of a module."""
    top = top_of(module)
    if top in BOTTOM:
        return -1
    if top in ENTRY:
        return len(ORDER) + 2
    layers = (*ORDER, INTERFACE)
    return layers.index(top) if top in layers else len(layers)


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
    assert private - {"__init__", "__pycache__"} <= {*ORDER, *BOTTOM, INTERFACE, *BESIDE_PUBLIC, *ENTRY}


def names_used(source: str) -> Iterator[str]:
    """Yields the full name of everything in this package that some code imports, or reads from an imported module.

    That includes imports inside functions and for type checkers, and calls of `import_module` with a constant name.
    """
    nodes = list(ast.walk(ast.parse(source)))
    bound = {"mobula": "mobula"}
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] == "mobula":
            for name in node.names:
                bound[name.asname or name.name] = f"{node.module}.{name.name}"
                yield f"{node.module}.{name.name}"
        elif isinstance(node, ast.Import):
            yield from (name.name for name in node.names if name.name.startswith("mobula."))
        elif isinstance(node, ast.Call) and ast.unparse(node.func).endswith(("import_module", "__import__")):
            texts = (argument.value for argument in node.args if isinstance(argument, ast.Constant))
            yield from (text for text in texts if isinstance(text, str) and text.startswith("mobula."))
    for node in nodes:
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and bound.get(node.value.id) in MODULES:
            yield f"{bound[node.value.id]}.{node.attr}"


def is_for_libraries(name: str) -> bool:
    """Reports whether a library may use something: it is public, or belongs to a library or to their interface."""
    top, *rest = name.split(".")[1:]
    parts = rest if top == INTERFACE else [top, *rest]
    return top in LIBRARIES or not any(part.startswith("_") and not part.endswith("__") for part in parts)


@functools.cache
def used_by_libraries() -> dict[str, set[str]]:
    paths = {module: path for module, path in MODULES.items() if top_of(module) in LIBRARIES}
    return {module: set(names_used(path.read_text(encoding="utf-8"))) for module, path in paths.items()}


def test_the_libraries_use_the_core_only_through_their_interface_and_the_public_api() -> None:
    private = [
        f"{module} uses {name}"
        for module, names in used_by_libraries().items()
        for name in sorted(names)
        if not is_for_libraries(name)
    ]
    assert not private, "\n".join([f"use the public API, or add these names to mobula.{INTERFACE}:", *private])


@pytest.mark.parametrize(
    "source",
    [
        "from mobula._session.process import session",
        "from mobula import _values",
        "import mobula._calls.refs",
        "def f():\n    from mobula._gen import session_pb2",
        "if TYPE_CHECKING:\n    from mobula._session.session import Session",
        "importlib.import_module('mobula._program.cluster')",
        "mobula._values.pack(1)",
        "from mobula._library_api.node_demand import _units",
    ],
)
def test_each_way_around_the_interface_is_found(source: str) -> None:
    assert not all(map(is_for_libraries, names_used(source)))


def test_the_interface_exports_nothing_that_the_libraries_do_not_use() -> None:
    used = set().union(*used_by_libraries().values())
    exported = {
        f"{module}.{name}"
        for module, path in MODULES.items()
        if top_of(module) == INTERFACE
        for statement in ast.parse(path.read_text(encoding="utf-8")).body
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "__all__"
        for name in ast.literal_eval(statement.value)
    }
    assert exported and not exported - used
