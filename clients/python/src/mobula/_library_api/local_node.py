"""Finds the program ``mobula``, and a node on this machine that outlives the calling program."""

from mobula._program.lookup import long_running_address
from mobula._program.node import StartError, find_binary

__all__ = ["StartError", "find_binary", "long_running_address"]
