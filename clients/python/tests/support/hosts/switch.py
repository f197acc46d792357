"""The network between the hosts: a bridge in a namespace of its own, and a cable to each host."""

from __future__ import annotations

import sys
from pathlib import Path

from .processes import Holder, must


class Switch:
    """Connects hosts to each other, and to nothing else."""

    def __init__(self) -> None:
        self._namespace = Holder(
            "unshare", "--net", "sh", "-ec", "ip link add switch up type bridge; echo $$; read -r _"
        )
        self._cables = 0

    def add_cable(self) -> Cable:
        """Returns a cable for a further host."""
        self._cables += 1
        return Cable(self._cables, ["nsenter", f"--target={self._namespace.pid}", "--net"])

    def close(self) -> None:
        """Removes the switch."""
        self._namespace.close()


class Cable:
    """Connects the interface eth0 of one host to the switch."""

    def __init__(self, number: int, at_switch: list[str]) -> None:
        self.number = number
        self._at_switch = at_switch
        self._port = f"port{number}"
        self._delay: Holder | None = None

    def attach(self, pid: int) -> None:
        """Creates eth0 in the namespace of a process."""
        self._run(
            f"ip link add {self._port} master switch up type veth peer name eth0 address "
            f"02:00:00:00:00:{self.number:02x} netns {pid}"
        )

    def detach(self) -> None:
        """Removes eth0."""
        self._run(f"ip link delete {self._port}")
        self._stop_delay()

    def pull(self) -> None:
        """Drops all packets. The host keeps its carrier, so it gets no error."""
        self._run(f"bridge link set dev {self._port} state 0")

    def plug(self) -> None:
        """Passes packets again."""
        self._run(f"bridge link set dev {self._port} state 3")

    def delay(self, seconds: float) -> None:
        """Delays each direction until the next call or a power cut.

        Packets that are on their way during a change are lost.
        """
        self._run(f"ip link set {self._port} master switch")
        self._stop_delay()
        if seconds:
            near, far, bridge = (f"{name}{self.number}" for name in ("near", "far", "delayed"))
            self._delay = Holder(
                *self._at_switch, sys.executable, "-I", Path(__file__).with_name("delay.py"), near, far, str(seconds)
            )
            self._run(f"""
                ip link add {bridge} up type bridge
                ip link set {near} master {bridge} txqueuelen 10000 up
                ip link set {far} master switch txqueuelen 10000 up
                ip link set {self._port} master {bridge}
            """)

    def _stop_delay(self) -> None:
        if self._delay:
            self._delay.close()
            self._delay = None
            self._run(f"ip link delete delayed{self.number}")

    def _run(self, script: str) -> None:
        must([*self._at_switch, "sh", "-ec", script])
