"""The session of a driver on another machine than its node.

The driver talks to a relay on its own machine, which looks like a node's directory. The frames are those of any
session. Only large values differ: the driver has no shared memory, so it copies them through the relay. Nothing here
needs Linux.
"""

from mobula._session.remote.session import RemoteSession
from mobula._session.remote.transfers import upload_snapshot

__all__ = ["RemoteSession", "upload_snapshot"]
