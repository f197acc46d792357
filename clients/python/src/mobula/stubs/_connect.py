"""When a driver connects, checks the imported generated packages against their programs and modules."""

from __future__ import annotations

import contextlib
import os
import time
import weakref
from typing import TYPE_CHECKING

from mobula._calls.api import get
from mobula._session.process import process, session
from mobula.exceptions import RayError, StaleStubsError

if TYPE_CHECKING:
    from mobula.stubs._function import Source

_TIMEOUT_S = 10

sources: weakref.WeakValueDictionary[tuple[int, str], Source] = weakref.WeakValueDictionary()
"""The sources that have a contract, by language and module."""


def _connect() -> None:
    """Raises StaleStubsError for a broken contract.

    A source that cannot be loaded now, or in time, is checked when it is called.
    """
    if os.environ.get("MOBULA_LAZY_STUBS") == "1":
        return
    end = time.monotonic() + _TIMEOUT_S
    outcomes = []
    for source in list(sources.values()):
        with contextlib.suppress(RayError):  # its program may be named later
            outcomes.append(source.connect())
    for outcome in outcomes:
        try:
            get(outcome, timeout=max(0, end - time.monotonic()))
        except StaleStubsError:
            raise
        except RayError:
            if session().closed:
                raise


process.on_open.append(_connect)
