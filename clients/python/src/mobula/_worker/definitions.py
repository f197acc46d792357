"""Loads the code of a function once for all of its templates. Each set of options has a template of its own."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from mobula._worker import run

if TYPE_CHECKING:
    from mobula._gen import task_pb2
    from mobula._session.session import Session


class LoadedDefinitions:
    """The functions and classes that this worker's templates use."""

    def __init__(self, session: Session) -> None:
        self._session = session
        # by object id: the code, and the numbers of its templates
        self._loaded: dict[bytes, tuple[Callable[..., Any], set[int]]] = {}

    def load(self, template: task_pb2.Template) -> Callable[..., Any]:
        """Returns the function or class of a template."""
        if not template.definition:
            return run.load(self._session, template)
        if template.definition not in self._loaded:
            self._loaded[template.definition] = run.load(self._session, template), set()
        code, templates = self._loaded[template.definition]
        templates.add(template.id)
        return code

    def release(self, template: task_pb2.Template) -> None:
        """Drops the code of an unregistered template, unless another template uses that code."""
        if template.definition in self._loaded:
            _, templates = self._loaded[template.definition]
            templates.discard(template.id)
            if not templates:
                del self._loaded[template.definition]
