"""The storage layer of Data, Train, Tune, RL and runtime environments.

Its modules import pyarrow only when they need it.

It relies only on what every object store offers. A folder may exist only while it has files, a move may be refused, and
a file that is being overwritten may be empty. Any request may fail with a transient error.
"""
