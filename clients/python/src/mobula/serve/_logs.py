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
    def __init__(self, replica: ReplicaContext, config: LoggingConfig) -> None:
        super().__init__()
        self._replica = replica
        self._as_json = config.encoding == "JSON"
        self._attributes = config.additional_log_standard_attrs

    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "levelname": record.levelname,
            "asctime": self.formatTime(record),
            "request_id": _context.request.get().id,
        }
        message = super().format(record)
        r = self._replica
        more = {name: str(getattr(record, name)) for name in self._attributes if name not in (*fields, "message")}
        fields |= more if self._as_json else {name: f"{name}={value}" for name, value in more.items()}
        if self._as_json:
            return json.dumps(
                {
                    **fields,
                    "application": r.app_name,
                    "deployment": r.deployment,
                    "replica": r.replica_id,
                    "message": message,
                }
            )
        return " ".join(filter(None, [*fields.values(), "--", message]))


def configure(config: LoggingConfig | None, replica: ReplicaContext) -> bool:
    """Sets the loggers up, and reports whether requests are to be logged. Handlers that the user has added stay."""
    config = config or LoggingConfig()
    handlers: list[logging.Handler] = [logging.StreamHandler()]
    if config.logs_dir is not None:
        os.makedirs(config.logs_dir, exist_ok=True)
        handlers.append(
            logging.FileHandler(os.path.join(config.logs_dir, f"replica_{replica.replica_id}.log"), encoding="utf-8")
        )
    for handler in handlers:
        handler.setFormatter(_Formatter(replica, config))
    for each in (logger, logging.getLogger("ray.serve")):
        for former in [handler for handler in each.handlers if isinstance(handler.formatter, _Formatter)]:
            each.removeHandler(former)
            former.close()
        each.handlers += handlers
        each.setLevel(config.log_level)
        each.propagate = False
    return config.enable_access_log
