"""Pauses a task until ``mobula debug`` attaches to it. In a driver, these functions start the ordinary pdb."""

from mobula._debug.hooks import post_mortem, set_trace

__all__ = ["post_mortem", "set_trace"]
