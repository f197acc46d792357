"""Measures patterns of transfers on a running cluster, for ``python -m mobula.bench network``.

The project's own benchmark runs the same patterns on Ray. So `payload`, `peer`, `team` and `patterns` use only Ray's
API, through the module that they are given.
"""
