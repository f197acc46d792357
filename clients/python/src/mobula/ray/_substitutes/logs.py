"""Ray's ``ray._private.ray_logging`` and ``ray._private.log_monitor``."""

from __future__ import annotations

import logging

from mobula.ray._missing import placeholder

LogMonitor = placeholder.create("ray._private.log_monitor.LogMonitor")  # Nodes forward the output of their workers.


def setup_logger(logging_level: int | str, logging_format: str) -> None:
    """Sets the level of the logger "ray", and the format of its handlers."""
    logger = logging.getLogger("ray")
    logger.setLevel(logging_level.upper() if isinstance(logging_level, str) else logging_level)
    for handler in logger.handlers if logging_format else ():
        handler.setFormatter(logging.Formatter(logging_format))
