"""Addresses that other hosts cannot reach, and addresses that change."""

import pytest
from support.eventually import eventually

pytestmark = pytest.mark.long

_TASK = """python -c '
import mobula, socket
print(mobula.get(mobula.remote(lambda: socket.gethostname()).remote(), timeout=60))
'"""


def test_nodes_that_listen_on_their_own_names_can_be_reached(hosts):
    head = hosts.add("head")
    member = hosts.add("member")
    banner = head.must("mobula up --detach --cpus 0 --listen head")
    assert "127.0.1.1" in banner and "advertises 10.77.0.1:6380" in banner
    join = banner.splitlines()[-1]
    assert "advertises 10.77.0.2:6380" in member.must(f"{join} --detach --cpus 1 --listen member")
    assert head.must(f"MOBULA_ADDRESS=head:6380 {_TASK}").strip() == "member"
    assert "other machines cannot reach" in head.must(
        f"{join.replace(head.address, 'head')} --detach --cpus 0 --dir second"
    )


@pytest.mark.parametrize("role", ["", "--control"])
def test_a_node_that_cannot_be_reached_does_not_join(hosts, role):
    head = hosts.add("head")
    member = hosts.add("member")
    join = head.must("mobula up --detach --cpus 0 --listen 10.77.0.1").splitlines()[-1] + f" --detach --cpus 1 {role}"
    member.must("ip rule add ipproto tcp sport 7000 blackhole", root=True)
    for address in ("127.0.0.1:7001", "10.77.0.2:7000"):
        refused = member.run(f"{join} --listen {address}")
        assert refused.returncode and f"cannot reach this node at {address}" in refused.stderr
    assert "member" not in head.must("mobula list nodes")
    assert "Warning" not in member.must(join)
    assert head.must(_TASK).strip() == "member"


def test_servers_return_at_new_addresses(hosts):
    first, second, third, member = (hosts.add(name) for name in ("first", "second", "third", "member"))
    join = first.must("mobula up --detach --cpus 0 --listen 10.77.0.1").splitlines()[-1]
    as_server = f"{join} --detach --cpus 0 --control"
    second.must(as_server)
    third.must(as_server)
    member.must(f"{join} --detach --cpus 1")
    # Each move needs the vote of the server that has moved before it.
    for host, command in (
        (third, as_server),
        (first, "mobula up --detach --cpus 0 --listen first"),
        (second, as_server),
    ):
        host.power_off()
        host.address += "0"
        host.power_on()
        assert host.address in host.must(command)
        row = [f"{host.address}:6380", "voting"]
        eventually(
            lambda row=row: (
                row in [line.split()[1:3] for line in member.run("mobula controlplane servers").stdout.splitlines()]
            )
        )
        assert host.must(_TASK).strip() == "member"
