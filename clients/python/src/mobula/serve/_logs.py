"""The loggers of a replica."""

from __future__ import annotations

import json
import logging
import os

from mobula.serve import _context
from mobula.serve._context import ReplicaContext
from mobula.serve.config import LoggingConfig

logger = logging.getLogger("mobula.serve")


class _Formatter(logging.Formatter):
    def __init__(self, replica: ReplicaContext, *, as_json: bool) -> None:
        super().__init__()
        self._replica = replica
        self._as_json = as_json

    def format(self, record: logging.LogRecord) -> str:
        fields = {"levelname": record.levelname, "asctime": self.formatTime(record), "request_id": _context.request.get().id}
        message, r = super().format(record), self._replica
        if self._as_json:
            return json.dumps({**fields, "application": r.app_name, "deployment": r.deployment, "replica": r.replica_id, "message": message})
        return " ".join(filter(None, [*fields.values(), "--", message]))


def configure(config: LoggingConfig | None, replica: ReplicaContext) -> bool:
    """Sets the loggers up, and reports whether requests are to be logged. Handlers that the user has added stay."""
    config = config or LoggingConfig()
    handlers: list[logging.Handler] = [logging.StreamHandler()]
    if config.logs_dir is not None:
        os.makedirs(config.logs_dir, exist_ok=True)
        handlers.append(logging.FileHandler(os.path.join(config.logs_dir, f"replica_{replica.replica_id}.log"), encoding="utf-8"))
    for handler in handlers:
        handler.setFormatter(_Formatter(replica, as_json=config.encoding == "JSON"))
    for each in (logger, logging.getLogger("ray.serve")):
        for former in [handler for handler in each.handlers if isinstance(handler.formatter, _Formatter)]:
            each.removeHandler(former)
            former.close()
        each.handlers += handlers
        each.setLevel(config.log_level)
        each.propagate = False
    return config.enable_access_log
