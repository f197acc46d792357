"""Finds the source lines of a module's definitions."""

from __future__ import annotations

import ast
import inspect
import types


class Source:
    """The lines of a module's functions, classes and parameters."""

    def __init__(self, module: types.ModuleType) -> None:
        self.path = getattr(module, "__file__", None) or module.__name__
        self._lines: dict[tuple[str, str], int] = {}
        try:
            tree = ast.parse(inspect.getsource(module))
        except (OSError, TypeError, SyntaxError):  # A compiled module has no source lines.
            return
        self._visit(tree, "")

    def _visit(self, node: ast.AST, outer: str) -> None:
        for child in ast.iter_child_nodes(node):
            if isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef)):
                name = outer + child.name
                self._lines[name, ""] = child.lineno
                a = child.args
                for arg in (*a.posonlyargs, *a.args, *a.kwonlyargs, a.vararg, a.kwarg):
                    if arg is not None:
                        self._lines[name, arg.arg] = arg.lineno
                if child.returns is not None:
                    self._lines[name, "return"] = child.returns.lineno
            elif isinstance(child, ast.ClassDef):
                self._lines[outer + child.name, ""] = child.lineno
                self._visit(child, f"{outer}{child.name}.")
            elif not isinstance(child, ast.expr):
                self._visit(child, outer)

    def line(self, name: str, part: str = "") -> int:
        """Returns the line of a function, a class or a parameter. Returns 1 if the line is unknown."""
        return self._lines.get((name, part)) or self._lines.get((name, ""), 1)
