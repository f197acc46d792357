"""Decides which class or function of the running release stands for a saved one.

Code is matched by its name. The release's code with the same module and qualified name comes first. Otherwise the code
has moved if exactly one module of the program defines that name. A wrong match would corrupt a state without an error,
so there is no match if the name is ambiguous.
"""

from __future__ import annotations

import inspect
import pkgutil
from collections import Counter
from collections.abc import Callable
from functools import cached_property, partial
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from cloudpickle import cloudpickle

from mobula._release import catalog, code
from mobula._release.code import Name
from mobula._release.saved import SavedClass, SavedCode, SavedFunction


class _Candidate(NamedTuple):
    """A class or function of the release."""

    name: Name
    is_class: bool
    load: Callable[[], Any]


def _candidates(found: list[Any]) -> list[_Candidate]:
    return [
        _Candidate(code.name_of(c), isinstance(c, type), partial(lambda c: c, c)) for c in code.without_drafts(found)
    ]


class Release:
    """The code of the release that runs an actor. It looks for that code only when a state needs it.

    Attributes:
        tracked: the classes that this process had loaded by value before the restore, by their tracking ids.
        may_be_new: whether the actor was created with ``replace``, so that the state may be of another release.
    """

    def __init__(self, actor: object, may_be_new: bool, read_catalog: Callable[[], list[catalog.Entry]]) -> None:
        self.tracked: dict[str, Any] = dict(cloudpickle._DYNAMIC_CLASS_TRACKER_BY_ID)
        self.may_be_new = may_be_new
        self._actor = actor
        self._read_catalog = read_catalog

    @cached_property
    def sent(self) -> list[Any]:
        """The code that came with the actor's class."""
        return code.reached_from(type(self._actor))

    @cached_property
    def catalog(self) -> list[catalog.Entry]:
        """The rest of the driver's code."""
        return self._read_catalog()

    def loaded(self) -> list[Any]:
        """Lists the code in the modules of the program that this process has imported."""
        modules = code.program_modules(type(self._actor))
        return [c for module in modules if module.__name__ != "__main__" for c in code.defined_in(module)]

    def constructed(self) -> list[Any]:
        """Lists the classes that the constructor has received or defined."""
        found = [*self.tracked.values(), *getattr(self._actor, "__dict__", {}).values()]
        return list({id(c): c for c in found if issubclass(type(c), type) and code.is_by_value(c)}.values())


class Matcher:
    """Matches the code of one checkpoint. Each method returns None if the release has no such code."""

    def __init__(self, release: Release, checkpoint: bytes, load_entry: Callable[[bytes], Any]) -> None:
        self._release = release
        self._checkpoint = checkpoint
        self._load_entry = load_entry
        self._classes: dict[str, Any] = {}
        self._entries: dict[catalog.Entry, Any] = {}

    def saved_class(self, tracking_id: str) -> Any:
        """Returns the class for one that was saved with its code."""
        if tracking_id not in self._classes:
            same = self._release.tracked.get(tracking_id)
            if same is None or (self._release.may_be_new and not any(c is same for c in self._release.sent)):
                saved = self._saved.classes.get(tracking_id)
                found = None if saved is None else self._match_class(saved)
                same = same if found is None else found
            self._classes[tracking_id] = same
        return self._classes[tracking_id]

    def saved_function(self, data: bytes, index: int, bytecode: object) -> Any:
        """Returns the function for the one with an index in a pickle. `bytecode` is no code if it cannot be loaded."""
        saved = self._saved.scan(data)[index]
        found = self._match_function(saved)
        if type(found) is not FunctionType:
            return None
        if type(bytecode) is not CodeType:
            return found
        if not self._release.may_be_new:  # A caller may have passed another version of the function on purpose.
            return found if found.__code__ == bytecode else None
        # A decorator gives its wrapper the name of the function inside.
        versions = [found, inspect.unwrap(found)]
        same = (f for f in versions if type(f) is FunctionType and f.__code__.co_name == bytecode.co_name)
        return next(same, found)

    def sent_instead_of(self, name: Name) -> Any:
        """Returns the code that the release sends by value, although the checkpoint imports it."""
        if not self._release.may_be_new or code.is_library(name.module):
            return None
        return _only([c for c in self._sent if c.name == name])

    def moved(self, name: Name) -> Any:
        """Returns the code for a class or function that can no longer be imported by its name."""
        if (found := _only([c for c in self._listed if c.name == name])) is not None:
            return found
        is_library = code.is_library(name.module)
        return self._elsewhere(
            name,
            lambda c: (
                c.name.path == name.path
                and (not is_library or code.package_of(c.name.module) == code.package_of(name.module))
            ),
        )

    def _match_class(self, saved: SavedClass) -> Any:
        name, may_be_new = saved.name, self._release.may_be_new
        # A function may define many classes with one name, and a named tuple often gets its fields at run time.
        is_certain = may_be_new and self._saved_names[name] == 1
        if name.is_local and not is_certain:
            return None

        def is_same_kind(c: _Candidate) -> bool:
            same_path = c.name.path == name.path if saved.is_name_complete else c.name.last == name.last
            return c.is_class and same_path and (may_be_new or (c.name.module == name.module and not c.name.is_local))

        found = self._exactly(name, True)
        if found is None:
            found = self._elsewhere(name, is_same_kind)
        if found is None:
            found = _only([c for c in _candidates(self._release.constructed()) if c.name == name])
        is_named_tuple = found is not None and issubclass(found, tuple)
        if is_named_tuple and not is_certain and vars(found).get("_fields") != saved.fields:
            return None
        return found

    def _match_function(self, saved: SavedFunction) -> Any:
        name = saved.name
        if saved.owner is not None:
            owner = self.saved_class(saved.owner.tracking_id)
            member = None if owner is None else inspect.getattr_static(owner, name.last, None)
            return member.__func__ if isinstance(member, classmethod | staticmethod) else member
        if name.is_local:  # The values that it has captured are part of the state.
            return None
        found = self._exactly(name, False)
        if found is None and self._release.may_be_new:
            return self._elsewhere(name, lambda c: not c.is_class and c.name.qualified == name.qualified)
        return found

    def _exactly(self, name: Name, is_class: bool) -> Any:
        for source in ("_sent", "_listed", "_loaded"):
            if same := [c for c in getattr(self, source) if c.name == name and c.is_class == is_class]:
                # The nearest function is a decorator's wrapper, and the others are inside it.
                return _only(same if is_class else same[:1])
        return None

    def _elsewhere(self, name: Name, fits: Callable[[_Candidate], bool]) -> Any:
        """Returns the only fitting code of another name. Code that the checkpoint has too is not the moved code."""
        others = {(c.name, c.is_class) for c in (*self._sent, *self._listed, *self._loaded) if fits(c)}
        if any(other == name for other, _ in others):
            return None  # It has not moved, but its name is ambiguous.
        others = {o for o in others if o[0] not in self._saved_names and o[0] not in self._saved.imported}
        return self._exactly(*others.pop()) if len(others) == 1 else None

    @cached_property
    def _saved(self) -> SavedCode:
        saved = SavedCode()
        saved.scan(self._checkpoint)
        return saved

    @cached_property
    def _saved_names(self) -> Counter[Name]:
        return Counter(saved.name for saved in self._saved.classes.values() if not saved.is_draft)

    @cached_property
    def _sent(self) -> list[_Candidate]:
        return _candidates(self._release.sent)

    @cached_property
    def _listed(self) -> list[_Candidate]:
        return [
            _Candidate(Name(e.module, e.qualified), e.is_class, partial(self._load, e)) for e in self._release.catalog
        ]

    @cached_property
    def _loaded(self) -> list[_Candidate]:
        return _candidates(self._release.loaded())

    def _load(self, entry: catalog.Entry) -> Any:
        if entry not in self._entries:
            self._entries[entry] = (
                self._load_entry(entry.data)
                if entry.data
                else pkgutil.resolve_name(f"{entry.module}:{entry.qualified}")
            )
        return self._entries[entry]


def _only(candidates: list[_Candidate]) -> Any:
    return candidates[0].load() if len(candidates) == 1 else None
