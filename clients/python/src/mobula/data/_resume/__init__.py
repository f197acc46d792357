"""Writes that resume from a checkpoint.

The driver cuts the rows that are not yet written into portions (portions.py). A portion passes through every stage as
one task (pipeline.py), and the last task writes its files under names that no other task uses (sink.py). The driver
then commits a record with those files and the ids of the portion's *input* rows (store.py). So a function may drop,
repeat or change rows and ids. Files without a record are deleted.

A manifest holds the phase of the write (write.py), and a fingerprint of the program and its input (fingerprint.py,
digest.py). Each phase can be repeated after a crash.
"""
