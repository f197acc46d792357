"""Starts torch's TCPStore on a socket that Mobula has opened."""

from __future__ import annotations

import re
from typing import Any


def listening_on(descriptor: int) -> dict[str, Any]:
    """Returns the keywords with which a TCPStore listens on an open socket.

    From torch 2.4 on, the store's default backend is libuv, which takes a socket only from torch 2.8 on.
    """
    import torch

    version = tuple(map(int, re.findall(r"\d+", torch.__version__)[:2]))
    return {"master_listen_fd": descriptor, **({"use_libuv": False} if (2, 4) <= version < (2, 8) else {})}
