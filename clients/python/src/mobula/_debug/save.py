"""Saves a failed task in its worker. The node cannot do that, because its history has no arguments."""

from __future__ import annotations

import inspect
import os
import sys
from collections.abc import Callable
from typing import Any

from mobula._debug import source, task_file
from mobula._debug.replay import PYTHON_VERSION, signature_of
from mobula._session.process import Task
from mobula._session.session import Session
from mobula._session.shared_types import FORMAT_ERROR, Stored
from mobula._worker import import_path

_GET_SECONDS = 60.0


def save(s: Session, directory: str, task: Task, function: Callable[..., Any], error: str) -> str:
    """Saves a task. Returns the hint for its error, which names the file or says why there is none."""
    try:
        saved = task_file.SavedTask(
            language="Python",
            function=task.template.name,
            signature=signature_of(function),
            task=task.task_id.hex(),
            job=s.job_id.hex(),
            node=s.node_id.hex(),
            attempt=task.attempt,
            error=error,
            values=_values_of(s, task),
            positions=[r.position for r in task.execute.resolved],
            keywords=list(task.execute.keywords),
            python=_surroundings(task, function),
        )
        path = task_file.write(directory, saved)
    except Exception as e:  # it must not replace the task's error
        return f"the task was not saved for replay: {e}"
    return f"the task was saved for replay on node {saved.node[:8]} ({os.uname().nodename}) as {path}"


def _values_of(s: Session, task: Task) -> list[Stored]:
    """Opens the bytes that arrived again, because the function may have changed its decoded arguments."""

    def get(object_id: bytes) -> Stored:
        return s.get((object_id,), _GET_SECONDS, release_cpu=False)[0]

    execute = task.execute
    values = [s.work.open_value(execute.args, execute)]
    values += [
        s.work.open_value(r.value, execute, r.object_id) if r.value else get(r.object_id) for r in execute.resolved
    ]
    if task.template.definition:
        values.append(get(task.template.definition))
    if any(value.format == FORMAT_ERROR for value in values):
        raise ValueError("an argument or its code is lost")
    return values


def _surroundings(task: Task, function: Callable[..., Any]) -> dict[str, Any]:
    """Returns what another process needs to load and show the function."""
    installed = import_path.installed()
    code = getattr(inspect.unwrap(function), "__code__", None)
    text = source.find(code.co_filename) if code else ""
    return {
        "version": PYTHON_VERSION,
        "portable": task.template.portable,
        "ray": os.environ.get("MOBULA_RAY", ""),
        "path": [os.path.abspath(entry) for entry in sys.path if entry not in installed],
        "sources": {code.co_filename: text} if code and text else {},
    }
