"""How far a run has come.

A task counts the rows that its steps have finished (meter.py). It may run for minutes before it gives a block, so it
also reports those counts while it runs (reports.py). The reader adds them up for each stage, and compares them with the
stage's expected input (tracker.py). A thread (monitor.py) publishes the figures for the dashboard, and shows them in a
terminal, a notebook or a log (displays.py).
"""
