"""Runs seeded random programs on real nodes while nodes fail, and compares the results with a sequential run.

``program`` generates the steps. ``sequential`` computes their values without Mobula, and ``remote`` runs them on a
``cluster``. ``guarantees`` says which errors are acceptable, ``baseline`` looks for leaks, and ``rounds`` puts these
parts together. ``on_hosts`` has the cluster and the faults for separate hosts, where the ``driver`` is a process of its
own.
"""
