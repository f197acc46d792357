"""The client of the object store: the shared memory that a process writes and reads.

Large values are stored in memfd segments. One process writes each segment, and all other processes map it read-only
(docs/internals/protocol/objects.md, docs/internals/values.md "Stored layout"). Reading copies nothing: it returns
read-only memoryviews of the mapping, and objects such as numpy arrays are built on them.

# How long memory stays valid

Each opened value has one ctypes array over its block. Every view of the value keeps that array alive, through any
number of slices and arrays. A weak reference reports when the array is deleted. A weak reference to a memoryview would
fire too early, because numpy keeps the memory but not the memoryview. While the array is alive:

* A value that `get` returned has one more hold at the node.
* If user code keeps a view of a task's argument, the argument gets a hold before the task finishes. Otherwise the node
  may free it then.
* The mapping stays valid, even if the session ends.

# Locks

The session's lock guards all state. Finalizers take no lock.
"""

from mobula._session.store.layout import read_stored, stored_size, write_stored
from mobula._session.store.memory import PAGE, copy_all
from mobula._session.store.segment import Extents, WritableSegment, check
from mobula._session.store.store import Store

__all__ = [
    "PAGE",
    "Extents",
    "WritableSegment",
    "Store",
    "check",
    "copy_all",
    "read_stored",
    "stored_size",
    "write_stored",
]
