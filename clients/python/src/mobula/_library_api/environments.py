"""Runtime environments, and the copies of the directories that a job has sent with them."""

from collections.abc import Sequence

from mobula._program.remote import resolve_environment
from mobula._runtime_env import check_job, check_task, encode, merge
from mobula._runtime_env.copies import AWAY, temporary_root, warn_if_temporary
from mobula._runtime_env.copies import current as sent_directories
from mobula._runtime_env.fields import FIELDS

__all__ = [
    "AWAY",
    "FIELDS",
    "check_job",
    "check_task",
    "encode",
    "files_in",
    "merge",
    "resolve_environment",
    "sent_directories",
    "temporary_root",
    "warn_if_temporary",
]


def files_in(directory: str, excludes: Sequence[str]) -> list[str]:
    """Returns the paths of the files that a runtime environment would send from a directory."""
    from mobula._runtime_env import snapshot  # It is slow to import, and most programs do not need it.

    return [entry.path for entry in snapshot.walk(directory, excludes) if entry.size >= 0]
