"""The folders of the package stand on one another in one order: what a module imports lies in its own folder or in one below."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

import mobula

PACKAGE = Path(mobula.__file__).parent

# From the bottom. What has no name here is public, and stands on all of them; what the node or a shell starts stands on everything.
ORDER = ("_wire", "_values", "_session", "_runtime_env", "_calls", "_schema", "_worker", "_program")
BOTTOM = ("_fast", "_gen", "_moved", "_task_error", "_version", "exceptions")
ENTRY = ("__main__", "_bench_process", "_cli", "_compare", "_worker_process", "_zygote")


def height(module: str) -> int:
    """Returns how high the folder of a module stands."""
    top = module.split(".")[1] if "." in module else ""
    if top in BOTTOM:
        return -1
    if top in ENTRY:
        return len(ORDER) + 1
    return ORDER.index(top) if top in ORDER else len(ORDER)


def imported(node: ast.AST) -> Iterator[str]:
    """Yields what a part of a module imports of this package, also in functions, but not for type checkers alone."""
    if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
        for child in node.orelse:
            yield from imported(child)
        return
    if isinstance(node, ast.ImportFrom) and node.module is not None and node.module.split(".")[0] == "mobula":
        yield from (f"{node.module}.{name.name}" for name in node.names) if node.module == "mobula" else (node.module,)
    elif isinstance(node, ast.Import):
        yield from (name.name for name in node.names if name.name.split(".")[0] == "mobula")
    for child in ast.iter_child_nodes(node):
        yield from imported(child)


MODULES = sorted(path for path in PACKAGE.rglob("*.py") if "_gen" not in path.parts)


@pytest.mark.parametrize("path", MODULES, ids=lambda path: str(path.relative_to(PACKAGE)))
def test_a_module_imports_from_its_own_folder_and_from_those_below(path: Path) -> None:
    name = ".".join(("mobula", *path.relative_to(PACKAGE).with_suffix("").parts)).removesuffix(".__init__")
    above = {other for other in imported(ast.parse(path.read_text(encoding="utf-8"))) if height(other) > height(name)}
    assert not above, f"{name} stands below what it imports: {sorted(above)}"


def test_every_private_module_has_a_place_in_the_order() -> None:
    private = {path.stem for path in PACKAGE.iterdir() if path.stem.startswith("_") and (path.suffix == ".py" or (path / "__init__.py").exists())}
    assert private - {"__init__", "__pycache__"} <= {*ORDER, *BOTTOM, *ENTRY}
