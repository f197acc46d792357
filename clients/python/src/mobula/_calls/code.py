"""Stores the code of functions and classes on the node for as long as this process may call them."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

from mobula import _values
from mobula._calls.refs import ObjectRef
from mobula._wire.locks import Lock

if TYPE_CHECKING:
    from mobula._gen import task_pb2
    from mobula._session.registry import Template
    from mobula._session.session import Session

_DEFINITION_WARN = 10 << 20
_RECENT_MAX = 64
"""How many templates of a function stay registered although no caller uses them.

Each set of options has one template.
"""


class Definitions:
    """The functions and classes that this process has put, by content, for one session."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._session: Session | None = None
        self._by_content: WeakValueDictionary[bytes, ObjectRef[Any]] = WeakValueDictionary()  # guarded by _lock

    def put(self, s: Session, thing: Any, name: str, with_catalog: bool = False) -> ObjectRef[Any]:
        """Returns a ref to the code of a function or class. The object is freed when its last user is gone.

        With ``with_catalog``, the object also has the other classes of the program.
        """
        packed = _values.pack_definition(thing, name=name)
        if with_catalog:
            from mobula._release import catalog

            packed = catalog.attach(packed, thing)
        if packed.size > _DEFINITION_WARN:
            import warnings

            warnings.warn(
                f"the code of {name} has {packed.size >> 20} MiB: it captures large objects. "
                "Put them first and pass their refs.",
                stacklevel=6,
            )
        import hashlib

        digest = hashlib.sha256(packed.meta)
        for part in (*packed.buffers, *packed.refs):
            digest.update(part)
        key = digest.digest()
        with self._lock:
            if self._session is not s:
                self._by_content, self._session = WeakValueDictionary(), s
            ref = self._by_content.get(key)
            if ref is None:
                ref = self._by_content[key] = ObjectRef(s.put(packed), s)
        return ref


definitions = Definitions()


class Code:
    """The state of a function or class in one session.

    It consists of the object with its code, and the templates that were used recently.

    All copies that ``options`` creates share this state, so a loop of calls with options registers nothing again. When
    the last copy is gone, the node and the workers forget the function.
    """

    __slots__ = ("_definition", "_has_catalog", "_names", "_recent", "awaits_tensors", "imports")

    def __init__(self) -> None:
        self._definition: ObjectRef[Any] | None = None
        self._has_catalog = False  # whether the definition has the other classes of the program
        # the slow packages that its workers need; None before the first call
        self.imports: tuple[str, ...] | None = None
        # `imports` lacks torch, and is computed again for the first call that may have tensors
        self.awaits_tensors = False
        self._recent: dict[bytes, Template] = {}
        self._names: set[str] = set()

    def admits_name(self, name: str) -> bool:
        """Reports whether a display name gets a template of its own. Only the first names of a function do.

        The node has a queue and an estimate of the duration for each template. That suits a few names that stand for
        kinds of work, but it is slow if each call has another name.
        """
        if len(self._names) < _RECENT_MAX:
            self._names.add(name)
        return name in self._names

    def find_imports(self, thing: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        """Sets ``imports`` from the code of ``thing`` and the arguments of its first call."""
        if self.imports is None:
            imports = _slow_imports().predict(thing, (*args, *kwargs.values()))
            self.awaits_tensors, self.imports = "torch" not in imports, imports

    def expect_tensors(self, thing: Any) -> None:
        """Adds torch to ``imports`` if the code allows that, because the arguments of a later call may have tensors."""
        if self.awaits_tensors:
            imports = _slow_imports().predict(thing, tensors=True)
            self.imports, self.awaits_tensors = imports if "torch" in imports else self.imports, False

    def register_for_tensors(self, s: Session, template: task_pb2.Template, thing: Any, name: str) -> Template:
        """Is `register` after `expect_tensors`."""
        self.expect_tensors(thing)
        return self.register(s, template, thing, name)

    def register(self, s: Session, template: task_pb2.Template, thing: Any, name: str) -> Template:
        """Registers the template with the code of ``thing``, and returns it."""
        definition = kept = self._definition
        # The state of the replaced code may contain any class of the program.
        needs_catalog = template.options.replace and hasattr(thing, "__restore__")
        has_catalog = self._has_catalog
        if definition is None or definition._session is not s or (needs_catalog and not has_catalog):
            definition, has_catalog = definitions.put(s, thing, name, needs_catalog), needs_catalog
        try:
            template.definition = definition._id
            self._list_imports(template)
            content: bytes = template.SerializeToString(deterministic=True)
            registered = s.registry.template(content)
        except BaseException:
            del definition  # the traceback would keep the ref
            raise
        # The ref is kept only once a template names it. A drain would otherwise wait for it, as for any other ref.
        if definition is not kept:
            self._definition, self._recent = definition, {}
        self._has_catalog = has_catalog
        recent = self._recent
        recent[content] = registered
        if len(recent) > _RECENT_MAX:
            recent.pop(next(iter(recent.copy()), b""), None)  # another thread may be adding a template
        return registered

    def _list_imports(self, template: task_pb2.Template) -> None:
        chosen = _slow_imports().chosen(template.options)
        if imports := self.imports if chosen is None else chosen:
            template.only_listed_imports = imports[-1] == _slow_imports().NO_OTHERS
            template.imports[:] = imports[:-1] if template.only_listed_imports else imports


@functools.cache
def _slow_imports() -> Any:
    """Imports that module on first use, because it loads `dis`."""
    from mobula._calls import slow_imports

    return slow_imports
