"""The files of a checkpoint. They are pickles: open only those that you trust."""

from __future__ import annotations

import pickle
from pathlib import Path

import cloudpickle

from mobula.air._storage import StrPath, local_path, write_whole
from mobula.rl._types import State

FORMAT = 1
ALGORITHM = "algorithm.pkl"
"""All that a training needs to go on: one file, so that it is never half old and half new."""
POLICY = "policy.pkl"
"""All that one policy needs to act."""
POLICY_FOLDERS = ("policies", "learner_group/learner/rl_module")
"""Where programs of each generation look for a folder for each policy."""


def write(directory: StrPath, name: str, state: State) -> None:
    """Writes a file of a checkpoint."""
    folder = Path(local_path(directory))
    folder.mkdir(parents=True, exist_ok=True)
    write_whole(str(folder / name), cloudpickle.dumps({"format": FORMAT, **state}))


def read(directory: StrPath, name: str) -> State:
    """Reads a file of a checkpoint. Raises FileNotFoundError if it is missing, ValueError if it is damaged or of a later format."""
    file = Path(local_path(directory), name)
    if not file.is_file():
        raise FileNotFoundError(f"{file.parent} is not a checkpoint of mobula.rl: it has no {name}")
    try:
        state: State = pickle.loads(file.read_bytes())
    except (EOFError, pickle.UnpicklingError) as e:
        raise ValueError(f"{file} is cut off or damaged: {e}") from e
    if state["format"] > FORMAT:
        raise ValueError(f"{file} has format {state['format']}, and this version of Mobula reads up to {FORMAT}")
    return state
