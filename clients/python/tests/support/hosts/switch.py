"""The network between the hosts: a bridge in a namespace of its own, and a cable to each host."""

from __future__ import annotations

import sys
from pathlib import Path

from .processes import Holder, must

_FRAME_BYTES = 1514
_PAYLOAD_BYTES = 1448
"""What a full Ethernet frame carries after the headers of Ethernet, IP and TCP with timestamps."""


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
        return Cable(self._cables, self._namespace.pid)

    def close(self) -> None:
        """Removes the switch."""
        self._namespace.close()


class Cable:
    """Connects the interface eth0 of one host to the switch."""

    def __init__(self, number: int, switch_pid: int) -> None:
        self.number = number
        self._switch_pid = switch_pid
        self._at_switch = ["nsenter", f"--target={switch_pid}", "--net"]
        self._at_host: list[str] = []
        self._port = f"port{number}"
        self._delay: Holder | None = None

    def attach(self, pid: int) -> None:
        """Creates eth0 in the namespace of a process."""
        self._at_host = ["nsenter", f"--target={pid}", "--net"]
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

    def limit(self, bytes_per_second: float) -> None:
        """Limits the rate of TCP's payload in each direction, until the next call or a power cut. It needs tc."""
        rate = round(bytes_per_second * _FRAME_BYTES / _PAYLOAD_BYTES)
        # The bucket holds 5 ms, and at least one of the large packets that the kernel passes between namespaces.
        bucket = f"root tbf rate {8 * rate}bit burst {max(rate // 200, 70_000)} latency 20ms"
        self._run(f"tc qdisc replace dev {self._port} {bucket}")
        must([*self._at_host, "sh", "-ec", f"tc qdisc replace dev eth0 {bucket}"])

    def sent_bytes(self) -> int:
        """Returns how many bytes the host has sent since it was attached, including headers."""
        lines = Path(f"/proc/{self._switch_pid}/net/dev").read_text().splitlines()
        (counters,) = [line.split(":")[1] for line in lines if line.strip().startswith(f"{self._port}:")]
        return int(counters.split()[0])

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
