"""Pickles the user's objects for files, including functions and classes. `pickle.loads` reads the result."""

from mobula._cloudpickle import Pickler, dumps

__all__ = ["Pickler", "dumps"]
