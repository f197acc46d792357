"""Endless streams, as a series of bounded runs (docs/adr/0079-streams.md).

The loop (loop.py) asks a feed (feed.py) for the range of the next batch, and stores it (checkpoint.py). It puts a
reader of that range into the program's plan (pipeline.py), gives the resulting dataset to a sink (sink.py), and stores
the commit. One feed reads a `StreamSource` (offsets.py), and the other reads new files (new_files.py).
"""
