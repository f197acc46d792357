"""The errors of a training run."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from mobula.exceptions import ActorDiedError, RayTaskError

_FRAME = re.compile(r'^ *File "(.*)", line (\d+)', re.MULTILINE)
_NOT_THE_USERS = (
    "site-packages",
    "dist-packages",
    os.path.dirname(os.__file__),
    os.path.dirname(os.path.dirname(__file__)),
)


class TrainingFailedError(RuntimeError):
    """A training run could not start, or could not continue."""


class WorkerGroupError(TrainingFailedError):
    """Workers raised or died. ``worker_failures`` has their exceptions by rank."""

    def __init__(self, error_message: str, worker_failures: Mapping[int, BaseException] | None = None) -> None:
        super().__init__(error_message)
        self.worker_failures = dict(worker_failures or {})


def of_workers(failures: Mapping[int, BaseException]) -> WorkerGroupError:
    """Returns the error for worker failures, given in order of arrival. Its first line names the likely cause."""
    # Deaths are listed first. A rank that was communicating with a dead worker raises an exception too, and that
    # exception may arrive before the death is reported.
    ranks = sorted(failures, key=lambda rank: isinstance(failures[rank], RayTaskError))
    alike: dict[str, list[int]] = {}
    for rank in ranks:
        alike.setdefault(_summary(failures[rank]), []).append(rank)
    lines = [
        f"rank{'s' * (len(same) > 1)} {', '.join(map(str, sorted(same)))} {summary}" for summary, same in alike.items()
    ]
    error = WorkerGroupError(
        "\n".join(lines), {rank: e.cause if isinstance(e, RayTaskError) else e for rank, e in failures.items()}
    )
    error.__cause__ = failures[ranks[0]].with_traceback(None)  # Its text already has the worker's traceback.
    return error


def _summary(error: BaseException) -> str:
    if not isinstance(error, RayTaskError):
        why = error._why.partition("\n")[0] if isinstance(error, ActorDiedError) else ""
        return f"died: {why or ' '.join(str(error).split())}"
    places = [
        f" at {file}:{line}"
        for file, line in _FRAME.findall(error.traceback_str)
        if not any(part in file for part in _NOT_THE_USERS)
    ]
    return f"raised {type(error.cause).__name__}{places[-1] if places else ''}: {error.cause}"
