"""Asks a new node for a dashboard, and tells the user how to log in."""

from __future__ import annotations

import json
import os
import shlex
import sys
from typing import Any

from mobula._session.address import advertised_host

_DEFAULT_PORT = 8265
_PORT_MAX = 65535


def is_wanted(include: bool | None, host: str | None, port: int | None) -> bool:
    """Reports whether the arguments of ``init`` ask for a dashboard."""
    return bool(include) if include is not None else host is not None or port is not None


def node_settings(
    serve: bool, host: str | None, port: int | None, history_dir: str | os.PathLike[str] | None
) -> dict[str, object]:
    """Returns the settings of a new node, by the node's own names. Raises ValueError."""
    settings: dict[str, object] = {}
    if serve:
        number = _DEFAULT_PORT if port is None else int(port)
        if not 0 <= number <= _PORT_MAX:
            raise ValueError(f"dashboard_port is {port}, but must be from 0 to {_PORT_MAX}")
        settings |= {"Serve": True, "Host": host or "", "Port": number}
    if history_dir is not None:
        settings["HistoryDir"] = os.path.abspath(os.path.expanduser(history_dir))
    return {"Dashboard": settings} if settings else {}


def _access(directory: str) -> dict[str, Any]:
    """Returns what the node in a directory has written about its dashboard. It is empty if the node serves none."""
    try:
        with open(os.path.join(directory, "dashboard.json"), encoding="utf-8") as file:
            return dict(json.load(file))
    except FileNotFoundError:
        return {}


def address(directory: str) -> str:
    """Returns the "host:port" of the dashboard of the node in a directory, or "" if the node serves none.

    If the dashboard listens on all addresses, the host is the one that the node advertises to its cluster.
    """
    access = _access(directory)
    host = advertised_host()
    url = str(access.get("url", ""))
    if host and access.get("allAddresses"):
        url = url.replace("127.0.0.1", f"[{host}]" if ":" in host else host)
    return url.removeprefix("http://")


def remote_address(gateway: str, url: str) -> str:
    """Returns what `address` does, for a remote driver that has reached a URL.

    The port of ``ray://`` has no dashboard.
    """
    return "" if gateway.startswith("ray://") else url.removeprefix("http://")


def announce_remote(address: str) -> None:
    """Prints where the dashboard of a remote cluster is."""
    where = f"is at {address}" if address else "is on its HTTP port"
    print(
        f"The cluster's dashboard {where}. To log in, run `mobula dashboard` on its head.", file=sys.stderr, flush=True
    )


def announce(directory: str, *, owned: bool) -> None:
    """Prints how to log in. ``owned`` says whether this program has started the node."""
    access = _access(directory)
    if not access:
        text = f"The node in {directory} serves no dashboard.\n"
    elif owned:
        text = access["announcement"]
    else:
        text = (
            f"The running node serves the dashboard at {access['url']}. To log in, run: "
            f"mobula dashboard --address {shlex.quote(directory)}\n"
        )
    print(text, end="", file=sys.stderr, flush=True)
