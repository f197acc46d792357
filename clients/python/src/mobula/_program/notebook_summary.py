"""What ``init`` shows in a notebook: the resources, and a link to the dashboard."""

from __future__ import annotations

import contextlib
import shlex
import subprocess

from mobula import _notebook
from mobula._program.cluster import cluster_resources
from mobula._program.node import find_binary
from mobula._session.process import session
from mobula.exceptions import RayError


def show(address: str, directory: str, *, owned: bool) -> None:
    """Shows the summary.

    ``address`` is the dashboard's, and ``owned`` says whether this program has started the node in ``directory``.
    """
    amounts: dict[str, float] = {}
    with contextlib.suppress(RayError, TimeoutError):
        amounts = {
            name: amount
            for name, amount in sorted(cluster_resources().items())
            if not name.startswith("node:") and "_group_" not in name
        }
    values = [
        f"{amount / 2**30:.1f} GiB" if name in ("memory", "object_store_memory") else f"{amount:g}"
        for name, amount in amounts.items()
    ]
    _notebook.display(_notebook.render([list(amounts), values], *_dashboard(address, directory, owned)))


def _dashboard(address: str, directory: str, owned: bool) -> tuple[str, str]:
    """Returns a note and a link.

    Notebooks are saved and shared, so the link logs in only to the program's own node, and only to read.
    """
    url = address if not address or "://" in address else f"http://{address}"
    if session().gateway:
        return "To log in to the dashboard, run `mobula dashboard` on the cluster's head.", url
    if not url:
        return "The node serves no dashboard.", ""
    advice = f"run `mobula dashboard --address {shlex.quote(directory)}`."
    if owned:
        command = [find_binary(), "dashboard", "--read-only", "--no-browser", "--address", directory]
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            link = subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout.strip()
            return f"This link logs in to the dashboard once, for reading. For another, {advice}", link
    return f"To log in to the dashboard, {advice}", url
