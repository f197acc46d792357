"""The files of a checkpoint. They are pickles: open only those that you trust."""

from __future__ import annotations

import contextlib
import pickle
import pkgutil
from pathlib import Path
from typing import TypeVar

from mobula._library_api import pickling
from mobula.air._storage import StrPath, local_path, write_whole
from mobula.rl._types import State

T = TypeVar("T")

FORMAT = 2
"""Format 2 adds the user's classes, buffers of integers, metrics and random generators.

Readers treat them as optional.
"""
ALGORITHM = "algorithm.pkl"
"""The state that is needed to resume training. It is one file, so that it is replaced atomically."""
POLICY = "policy.pkl"
"""The state that one policy needs to compute actions."""
POLICY_FOLDERS = ("policies", "learner_group/learner/rl_module")
"""The folders in which different versions of RLlib store their policies."""


def write(directory: StrPath, name: str, state: State) -> None:
    """Writes a file of a checkpoint."""
    folder = Path(local_path(directory))
    folder.mkdir(parents=True, exist_ok=True)
    write_whole(str(folder / name), pickling.dumps({"format": FORMAT, **state}))


def read(directory: StrPath, name: str) -> State:
    """Reads a file of a checkpoint.

    Raises FileNotFoundError if it is missing, ValueError if it is damaged or of a later format.
    """
    file = Path(local_path(directory), name)
    if not file.is_file():
        raise FileNotFoundError(f"{file.parent} is not a checkpoint of mobula.rl: it has no {name}")
    try:
        state: State = pickle.loads(file.read_bytes())
    except (EOFError, pickle.UnpicklingError) as e:
        raise ValueError(f"{file} is truncated or corrupt: {e}") from e
    if state["format"] > FORMAT:
        raise ValueError(f"{file} has format {state['format']}, and this version of Mobula reads up to {FORMAT}")
    if state["format"] == 1 and name == ALGORITHM:
        _drop_flattening(state)
    return state


def _drop_flattening(state: State) -> None:
    """Replaces the connectors of format 1 by their effect at that time.

    FlattenObservations had none, so the weights may not fit it.
    """
    filters = {policy["blueprint"]["filters"] for policy in state["policies"].values()}
    if len(filters) == 1:
        state["config"].update(
            env_to_module_connector=None, observation_filter="MeanStdFilter" if filters.pop() else "NoFilter"
        )


def describe_class(cls: type) -> State:
    """Returns what ``find_class`` needs.

    The class is pickled separately, so that the checkpoint also opens where it cannot be imported.
    """
    try:
        pickled = pickling.dumps(cls)
    except (TypeError, pickle.PicklingError):
        pickled = None
    return {"name": f"{cls.__module__}:{cls.__qualname__}", "pickled": pickled}


def find_class(described: State, base: type[T]) -> type[T]:
    """Returns this program's class of that name, or else the pickled one.

    Raises ImportError if neither is available.
    """
    with contextlib.suppress(ImportError, AttributeError, ValueError):
        found = pkgutil.resolve_name(described["name"])
        if isinstance(found, type) and issubclass(found, base):
            return found
    advice = "make it importable, or build an algorithm and call its restore()"
    missing = ImportError(f"the checkpoint needs the class {described['name']}, which cannot be loaded: {advice}")
    if described["pickled"] is None:
        raise missing
    try:
        unpickled: type[T] = pickle.loads(described["pickled"])
    except (ImportError, AttributeError) as error:
        raise missing from error
    return unpickled
