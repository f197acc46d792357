"""The errors of the state API."""

from __future__ import annotations

from mobula._program.state import StateApiException

__all__ = ["RayStateApiException", "StateApiException"]

RayStateApiException = StateApiException
