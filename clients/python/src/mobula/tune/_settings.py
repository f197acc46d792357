"""The settings with which an experiment was started, for a later program that resumes it.

In format 1, the file is one pickle of the space, the TuneConfig and the RunConfig. Format 2 appends a second pickle
with its number and the options that only ``tune.run`` has. Earlier versions ignore the second pickle.
"""

from __future__ import annotations

import copy
import io
import pickle
from typing import NamedTuple

from mobula._library_api import pickling
from mobula._library_api.storage import redact
from mobula.air import RunConfig
from mobula.air._location import Location
from mobula.air._metrics import Metrics
from mobula.tune._errors import TuneError
from mobula.tune._plan import Plan, Space, TuneConfig
from mobula.tune._text import warn

FILE = "tuner.pkl"
_FORMAT = 2


class Settings(NamedTuple):
    """The content of the file. ``run`` lacks the storage, and ``options`` are those of `Plan`."""

    space: Space | None
    tune: TuneConfig
    run: RunConfig
    options: Metrics


def encode(plan: Plan) -> bytes | None:
    """Returns the content of the file. The space is pickled apart, because a later program may give one instead."""
    try:
        space = pickling.dumps(plan.space)
    except Exception as e:
        raise TypeError(f"the search space cannot be sent to trials: {e}") from e
    run = copy.copy(plan.run)
    # they may hold credentials, and a restore is told where the storage is
    run.storage_path = run.local_dir = run.storage_filesystem = None
    options = {
        name: value for name, value in plan.options.items() if not isinstance(value, str) or redact(value) == value
    }
    try:
        return pickling.dumps((space, plan.tune, run)) + pickling.dumps({"format": _FORMAT, "options": options})
    except Exception as e:  # of a callback or a searcher, which stay in this process
        warn(f"the settings cannot be saved, so Tuner.restore will not work for this experiment: {e!r}")
        return None


def read(directory: Location, trainable: object, space: Space | None) -> Settings:
    """Returns the settings of an experiment.

    A given space and a trainable's own resources replace the stored ones. Raises TuneError.
    """
    try:
        stream = io.BytesIO((directory / FILE).read())
        stored_space, tune, run = pickle.load(stream)
        more: Metrics = pickle.loads(rest) if (rest := stream.read()) else {"format": 1, "options": {}}
        if more["format"] not in (1, _FORMAT):
            raise ValueError(
                f"they have format {more['format']}, and this version of Mobula reads formats 1 and {_FORMAT}"
            )
        if getattr(trainable, "_resources", None):
            more["options"].pop("resources_per_trial", None)
        return Settings(pickle.loads(stored_space) if space is None else space, tune, run, more["options"])
    except Exception as e:  # unpickling runs the user's code
        raise TuneError(f"the settings in {directory / FILE} cannot be read: {e!r}") from e
