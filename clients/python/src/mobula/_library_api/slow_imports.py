"""Predicts the slow imports of the user's code, such as torch, so that a worker can start with them."""

from mobula._calls.slow_imports import NO_OTHERS, predict

__all__ = ["NO_OTHERS", "predict"]
