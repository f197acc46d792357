"""Checks the hosts themselves, because the other tests would pass on hosts that share everything."""

import pytest

pytestmark = pytest.mark.long

_ROUND_TRIP = """python -c '
import socket, time
start = time.monotonic()
try:
    socket.create_connection(("10.77.0.2", 9), timeout=2)
except ConnectionRefusedError:
    print(time.monotonic() - start)
'"""


def test_hosts_share_only_one_directory(hosts):
    one = hosts.add("one")
    two = hosts.add("two", environment="/home/team/venv")
    one.must(f"touch file /tmp/file /dev/shm/file {hosts.shared}/file")
    assert two.run(f"ls file /tmp/file /dev/shm/file {one.path('file')} {hosts.shared}/file").stdout.split() == [
        f"{hosts.shared}/file"
    ]
    assert two.must("hostname; whoami; python -c 'import mobula, sys; print(sys.prefix)'").split() == [
        "two",
        "team",
        "/home/team/venv",
    ]
    assert two.must("ip route").split()[0] == "10.77.0.0/24"


def test_only_the_disk_outlasts_a_power_cut(hosts):
    host = hosts.add("one")
    host.write("project/file", "text")
    boot = host.must("mobula up --detach >/dev/null; mobula status >/dev/null; cat /proc/sys/kernel/random/boot_id")
    host.power_off()
    host.power_on()
    assert host.must(f"cat {host.path('project/file')}") == "text"
    assert host.must("cat /proc/sys/kernel/random/boot_id") != boot
    assert host.run("mobula status").returncode


def test_a_power_cut_can_lose_the_writes_that_were_not_synced(hosts):
    host = hosts.add("one", loses_writes=True)
    host.must("echo old >synced; echo old >rewritten; sync synced rewritten .")
    host.must("echo new | dd of=rewritten conv=notrunc status=none")
    host.power_off()
    host.power_on()
    assert host.must("cat synced rewritten") == "old\nold\n"


def test_a_cable_delays_and_drops_packets(hosts):
    one = hosts.add("one")
    two = hosts.add("two")
    two.cable.delay(0.1)
    assert float(one.must(_ROUND_TRIP)) >= 0.2
    two.cable.pull()
    assert "timed out" in one.run(_ROUND_TRIP).stderr
    two.cable.plug()
    assert float(one.must(_ROUND_TRIP)) >= 0.2
    two.cable.delay(0)
    assert float(one.must(_ROUND_TRIP)) < 0.2
