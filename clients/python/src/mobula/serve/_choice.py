"""Chooses the replica for a handle's call. The functions are pure. internal/serve/pool/choice.go is the proxy's."""

from __future__ import annotations

import operator
import zlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mobula.serve._peer import Peer

_FAR_EVERY = 128
"""One of this many calls goes to a replica on another node even if a near one has room. A program that repeats a call
until every replica has answered would otherwise never end."""
_load_of = operator.attrgetter("ongoing")


def choose(peers: list[Peer], limit: int, turn: int, affinity: str, *, prefers_near: bool) -> Peer:
    """Returns the best of some replicas, which is full only if all are.

    ``limit`` is the number of calls that a replica takes at a time, and ``turn`` counts the earlier calls.
    """
    if affinity:
        key_hash = zlib.crc32(affinity.encode(errors="replace"))
        if (best := max(peers, key=lambda peer: peer.score(key_hash))).ongoing < limit:
            return best
    if len(peers) == 1:
        return peers[0]
    # A router counts only its own calls. So it prefers a replica only up to its share of that replica's room.
    if prefers_near and (near := [p for p in peers if p.near and p.ongoing < limit // p.near_callers]):
        if turn % _FAR_EVERY == _FAR_EVERY - 1 and (far := [p for p in peers if not p.near and p.ongoing < limit]):
            return _least_busy(far, turn // _FAR_EVERY)
        return _least_busy(near, turn)
    return _least_busy(peers, turn)


def _least_busy(peers: list[Peer], turn: int) -> Peer:
    turn %= len(peers)
    return min(peers[turn:] + peers[:turn], key=_load_of)
