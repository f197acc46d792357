"""Transfers between test hosts whose links are the limit.

The patterns are those of ``python -m mobula.bench network``. `lab` creates the hosts, `driver` runs on the first of
them, and `runs` has the cases that need both. `measure` is the suite of ``make bench``, and ``python -m network`` makes
one run with flags.
"""
