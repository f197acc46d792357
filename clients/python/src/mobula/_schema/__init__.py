"""Reads the schema of a module from its annotations.

It serves ``python -m mobula.gen``, and workers that typed stubs call.
"""
