"""Applies ``init(logging_config=…)`` in the driver and its workers.

Records are written as text or JSON, with the ids of the running task.
"""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Sequence
from typing import Any

from mobula._program.context import get_runtime_context
from mobula._session.process import process

VARIABLE = "MOBULA_LOGGING"
"""The environment variable that passes the configuration to workers."""

ATTRIBUTES = frozenset({
    "args", "asctime", "created", "exc_info", "exc_text", "filename", "funcName", "levelname", "levelno", "lineno",
    "message", "module", "msecs", "msg", "name", "pathname", "process", "processName", "relativeCreated", "stack_info",
    "taskName", "thread", "threadName",
})  # fmt: skip
"""The standard attributes of a log record. Any other attribute is an extra field, which is always written."""


def configure(encoding: str, level: str, attributes: Sequence[str]) -> str:
    """Configures the root logger, replacing an earlier configuration.

    Returns the value of VARIABLE that configures workers the same way.
    """
    global _handler
    handler = logging.StreamHandler()
    handler.setLevel(level)
    handler.setFormatter(_Formatter(encoding == "JSON", tuple(attributes)))
    root = logging.getLogger()
    if _handler is not None:
        root.removeHandler(_handler)
    root.setLevel(level)
    root.addHandler(handler)
    _handler = handler
    return json.dumps([encoding, level, list(attributes)])


def configure_worker() -> None:
    """Configures logging in a worker the same way as in its driver."""
    configure(*json.loads(os.environ[VARIABLE]))


_handler: logging.Handler | None = None


class _Formatter(logging.Formatter):
    """Writes a record on one line: the message, and then the attributes."""

    def __init__(self, as_json: bool, attributes: tuple[str, ...]) -> None:
        super().__init__("%(asctime)s\t%(levelname)s %(filename)s:%(lineno)s -- %(message)s")
        self._json = as_json
        self._attributes = attributes

    def format(self, record: logging.LogRecord) -> str:
        """Returns the text of a record."""
        more = {name: getattr(record, name, None) for name in self._attributes}
        more |= {name: value for name, value in record.__dict__.items() if name not in ATTRIBUTES}
        more |= _place() | {"timestamp_ns": int(record.created * 1e9)}
        if not self._json:
            return f"{super().format(record)} {' '.join(f'{name}={value}' for name, value in more.items())}"
        said: dict[str, Any] = {
            "asctime": self.formatTime(record),
            "levelname": record.levelname,
            "message": record.getMessage(),
            "filename": record.filename,
            "lineno": record.lineno,
            "process": record.process,
        }
        if record.exc_info:
            said["exc_text"] = record.exc_text or self.formatException(record.exc_info)
        return json.dumps(said | more, default=str)


def _place() -> dict[str, str]:
    """Returns the ids and names of the running task and actor.

    In a driver, returns only the ids of the job, worker and node.
    """
    if process.session is None:
        return {}
    here = get_runtime_context()
    place: dict[str, str | None] = {
        "job_id": here.get_job_id(),
        "worker_id": here.get_worker_id(),
        "node_id": here.get_node_id(),
    }
    if process.worker is not None:
        place |= {
            "actor_id": here.get_actor_id(), "task_id": here.get_task_id(), "task_name": here.get_task_name(),
            "task_func_name": here.get_task_function_name(), "actor_name": here.get_actor_name(),
        }  # fmt: skip
    return {name: value for name, value in place.items() if value}
