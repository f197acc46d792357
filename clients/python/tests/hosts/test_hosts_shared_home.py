"""Hosts that share a home directory, and have no runtime directory."""

import pytest

pytestmark = pytest.mark.long

_DIRECTORY = """python -c 'import mobula; print(mobula.init()["session_dir"])'"""


@pytest.mark.parametrize("old_data", [False, True])
def test_each_host_has_its_own_default_node(hosts, old_data):
    head = hosts.add("head")
    member = hosts.add("member")
    member.must(f"hostname {'m' * 63}", root=True)  # too long for the path of a socket
    home = f"export HOME={hosts.shared};"
    cache = f"{hosts.shared}/.cache/mobula"
    if old_data:
        head.must(f"{home} mobula up --detach --dir {cache}; mobula down; rm {cache}/host")
    join = head.must(f"{home} mobula up --detach --cpus 0 --listen 10.77.0.1").splitlines()[-1]
    member.must(f"{home} {join} --detach --cpus 0")
    assert (
        head.must(f"{home} mobula address; {_DIRECTORY}").split() == [cache if old_data else f"{cache}/host-head"] * 2
    )
    by_command, by_python = member.must(f"{home} mobula address; {_DIRECTORY}").split()
    assert by_command == by_python and by_command.startswith(f"{cache}/host-")
    member.must(f"{home} mobula down; mobula down")
    head.must(f"{home} mobula status")


def test_down_signals_no_process_of_another_host_or_boot(hosts):
    one = hosts.add("one")
    two = hosts.add("two")
    node = hosts.shared / "node"
    # On a network file system, the socket of another host does not answer.
    start = f"mobula up --detach --dir {node}; rm {node}/api.sock"
    bystander = f"sleep 600 >/dev/null 2>&1 & echo $! >{node}/pid"
    down = f"mobula down --address {node} --force --timeout 1s"
    sleeps = f"grep -q sleeping /proc/$(cat {node}/pid)/status"
    one.must(start)
    two.must(bystander)
    refused = two.run(down)
    assert refused.returncode and "run this command on one" in refused.stderr
    two.must(sleeps)
    one.power_off()
    one.power_on()
    one.must(f"{bystander}; {down}; {sleeps}")
    assert "has stopped" in one.must(f"{start}; {down}")
