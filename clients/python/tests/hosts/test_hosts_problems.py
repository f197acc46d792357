"""A firewall, a full disk and a low limit on open files are reported, also to a driver on another host."""

import pytest
from support.eventually import eventually

pytestmark = pytest.mark.long

_FLAGS = "--detach --dir /tmp/node --metrics-port 9000"
_SCRAPE = """python -c 'import urllib.request as u; \
print(u.urlopen("http://127.0.0.1:9000/metrics", timeout=5).read().decode())'"""
_PROGRAM = """
import sys, time, mobula

@mobula.remote(num_cpus=0, resources={"member": 1})
class Worker:
    def answer(self):
        return "answered"

mobula.init("auto")
workers = [Worker.remote() for _ in range(int(sys.argv[1]))]
print(workers[0]._actor_id.hex(), flush=True)
print(mobula.get(workers[0].answer.remote()), flush=True)
time.sleep(600)
"""


def _cluster(hosts, member_setup=":"):
    head = hosts.add("head")
    member = hosts.add("member")
    for host in (head, member):
        host.must("mkdir /tmp/node; mount -t tmpfs -o size=64m,mode=700,uid=$(id -u team) disk /tmp/node", root=True)
    join = head.must(f"mobula up {_FLAGS} --cpus 0 --listen 10.77.0.1").splitlines()[-1]
    member.must(f"{member_setup}; {join} {_FLAGS} --cpus 1 --resource member=100")
    return head, member


def _start_driver(host, actors=1):
    """Returns a function that reads the driver's output."""
    host.write("project/main.py", _PROGRAM)
    host.must(f"touch output; cd project; python main.py {actors} >../output 2>&1 & echo $! >../driver")
    return host.path("output").read_text


def _await_metric(host, kind, value):
    eventually(
        lambda: (
            [line.split()[-1] for line in host.run(_SCRAPE).stdout.splitlines() if f'Kind="{kind}"' in line]
            == [str(value)]
        )
    )


def test_a_firewall_that_closes_later_is_reported_until_it_opens(hosts):
    head, member = _cluster(hosts)
    member.must("ip rule add ipproto tcp sport 6380 blackhole", root=True)
    output = _start_driver(head)
    text = "on member at 10.77.0.2:6380"
    eventually(lambda: text in output())
    for command in ("list events", "status", f"explain {output().split()[0]}", "summary --all"):
        assert text in head.must(f"mobula {command} --address auto"), command
    _await_metric(head, "PEER_UNREACHABLE", 1)
    member.must("ip rule delete ipproto tcp sport 6380 blackhole", root=True)
    eventually(lambda: "answered" in output())
    _await_metric(head, "PEER_UNREACHABLE", 0)
    assert output().count(text) == 1


@pytest.mark.parametrize(("full", "other"), [("member", "head"), ("head", "member")])
def test_a_full_disk_is_reported(hosts, full, other):
    _cluster(hosts)
    full = hosts.added[full]
    other = hosts.added[other]
    full.must("fallocate --length $(($(df --output=avail /tmp/node | tail -n 1) - 1024))K /tmp/node/filler")
    _await_metric(full, "DISK_FULL", 1)
    output = _start_driver(other)
    eventually(lambda: "has a full disk" in output())
    assert "has a full disk: /tmp/node" in other.must("mobula list events --address auto")
    full.must("rm /tmp/node/filler")
    _await_metric(full, "DISK_FULL", 0)
    eventually(lambda: "answered" in output())


def test_a_low_limit_on_open_files_is_reported(hosts):
    head, member = _cluster(hosts, "ulimit -n 64")
    _await_metric(member, "OPEN_FILES", 0)
    output = _start_driver(head, actors=20)
    text = "its limit of 64 open files"
    eventually(lambda: text in output())
    _await_metric(member, "OPEN_FILES", 1)
    head.must("kill $(cat driver)")
    _await_metric(member, "OPEN_FILES", 0)
    assert text in head.must("mobula list events --address auto")
