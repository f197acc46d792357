"""Registers call templates and call sites with the node once, so that later frames can refer to them by number."""

from __future__ import annotations

import weakref
from collections import deque
from types import CodeType
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, task_pb2
from mobula._session.shared_types import too_long
from mobula._wire import frames, tags
from mobula._wire.frames import frame, varint

if TYPE_CHECKING:
    from mobula._session.connection import Connection

_CALL_SITES_MAX = 65_535
_TEMPLATES_MAX = 65_535


class Template:
    """The number of a registered template, which has the fields that many calls share.

    The number is freed when this object is deleted.
    """

    __slots__ = ("__weakref__", "_dropped", "number")

    def __init__(self, number: int, dropped: deque[int]) -> None:
        self.number = number
        self._dropped = dropped  # the registry's queue of numbers to free

    def __del__(self) -> None:
        self._dropped.append(self.number)


class Registry:
    """The templates and call sites that a session has registered with its node."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._dropped: deque[int] = deque()  # template numbers to free; finalizers append to it
        # The number, the code and the encoded field of each call site, by the id of the code and the instruction.
        # `_calls.call` fills it.
        self.sites: dict[tuple[int, int], tuple[int, CodeType, bytes]] = {}
        # Guarded by the connection's lock, except for reads of single entries.
        self._templates: weakref.WeakValueDictionary[bytes, Template] = weakref.WeakValueDictionary()  # by content
        self._numbers = 0  # the highest template number used so far
        self._free: list[int] = []  # template numbers that can be reused
        self._call_sites: dict[str, int] = {}

    def template(self, content: bytes) -> Template:
        """Returns the template with this content, and registers it if necessary.

        The caller must keep it for as long as it uses its number.

        content is Template.SerializeToString(deterministic=True) of a template without an id.
        """
        known = self._templates.get(content)
        if known is None:
            if len(content) > frames.FRAME_MAX - 10:
                template = task_pb2.Template.FromString(content)
                raise too_long(template.name[-100:], template)
            connection = self._connection
            with connection.lock:
                connection.check()
                known = self._templates.get(content)
                if known is None:
                    self._give_back()
                    number = self._free.pop() if self._free else 0
                    highest = self._numbers if number else self._numbers + 1
                    if highest > _TEMPLATES_MAX:
                        raise ValueError(
                            f"this process keeps {_TEMPLATES_MAX:,} different combinations of a function and its "
                            "options, which is the limit: "
                            "drop the results of options() after their calls"
                        )
                    number = number or highest
                    out = connection.conn.out
                    data = frame(frames.TEMPLATE, tags.TEMPLATE_ID + varint(number) + content)
                    self._numbers = highest
                    # An interrupt before this line loses a free number, and one after it leaves a template registered;
                    # both are harmless.
                    out.append(data)
                    known = Template(number, self._dropped)
                    self._templates[content] = known
        return known

    def call_site(self, location: str) -> int:
        """Returns the number of a call site, given as "file:line". Returns 0 if there are too many call sites."""
        number = self._call_sites.get(location)
        if number is None:
            connection = self._connection
            with connection.lock:
                connection.check()
                number = self._call_sites.get(location)
                if number is None:
                    number = len(self._call_sites) + 1
                    if number > _CALL_SITES_MAX:
                        return 0
                    data = frame(
                        frames.CALL_SITE, session_pb2.CallSite(id=number, location=location[-4000:]).SerializeToString()
                    )
                    out = connection.conn.out
                    self._call_sites[location] = number
                    out.append(data)
        return number

    def give_back(self) -> None:
        """Unregisters the templates that are no longer used."""
        if self._dropped:
            with self._connection.lock:
                self._give_back()

    def _give_back(self) -> None:
        """Is like `give_back`, but needs the lock."""
        out = self._connection.conn.out
        closed = self._connection.closed
        while self._dropped:
            number = self._dropped.popleft()
            if not closed:
                out.append(frame(frames.TEMPLATE, tags.TEMPLATE_ID + varint(number)))
            self._free.append(number)
