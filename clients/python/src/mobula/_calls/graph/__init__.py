"""Graphs of calls that are built with ``.bind()`` and run later. `mobula.dag` exports them."""
