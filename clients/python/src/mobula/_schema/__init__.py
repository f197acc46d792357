"""Reads the schema of a module from its annotations: for ``python -m mobula.gen``, and for workers that typed stubs call."""
