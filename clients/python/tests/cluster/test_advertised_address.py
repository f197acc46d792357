"""Every part reports the address that its node advertises, and a cluster can be scraped from another machine."""

from __future__ import annotations

from support.namespaces import run_in_namespaces

# The head has an address on loopback, as under WSL 2, and its default route is on its second interface. The member's
# default route is not on the network of the cluster.
SCRIPT = """
ip addr add 10.255.255.254/32 dev lo
ip route add default via 10.77.0.2
far ip route add default via 10.66.0.1
FLAGS="--detach --cpus 1 --gpus 0 --metrics-port 9090"
"$MOBULA" up --listen 0.0.0.0 --dir "$DIR/head" $FLAGS --metrics-host 0.0.0.0
far "$MOBULA" join 10.77.0.1 --token "$(cat "$DIR/head/join-token")" --dir "$DIR/member" $FLAGS
"$MOBULA" join 127.0.0.1 --listen 0.0.0.0 --token "$(cat "$DIR/head/join-token")" \
 --dir "$DIR/beside" --detach --cpus 0 --gpus 0
far "$PYTHON" "$DIR/program.py" "$DIR/member"
"""

PROGRAM = """
import sys, urllib.request
import mobula
from mobula.ray._private import internal_api, state
from mobula.util import get_node_ip_address

HEAD, MEMBER = "10.77.0.1", "10.77.0.2"
assert get_node_ip_address() == "10.66.0.2"
context = mobula.init(address=sys.argv[1])
runtime = mobula.get_runtime_context()
assert get_node_ip_address() == context["node_ip_address"] == runtime.worker.node_ip_address == MEMBER
assert get_node_ip_address("10.66.0.1:80") == "10.66.0.2"

names = sorted((n["NodeManagerAddress"], sorted(r for r in n["Resources"] if r.startswith("node:")))
    for n in mobula.nodes())
assert names == [(HEAD, [f"node:{HEAD}"]), (HEAD, [f"node:{HEAD}", "node:__internal_head__"]),
    (MEMBER, [f"node:{MEMBER}"])], names
assert {r for r in mobula.cluster_resources()
    if r.startswith("node:")} == {f"node:{HEAD}", f"node:{MEMBER}", "node:__internal_head__"}

@mobula.remote(num_cpus=1)
class Probe:
    def ask(self):
        self.held = mobula.put(bytes(200_000))
        return get_node_ip_address(), mobula.get_runtime_context().get_session_name()

probes = {address: Probe.options(resources={f"node:{address}": 0.01}).remote() for address in (HEAD, MEMBER)}
for address, probe in probes.items():
    assert mobula.get(probe.ask.remote()) == (address, runtime.get_session_name())
assert {a["Address"]["IPAddress"] for a in state.actors().values()} == {HEAD, MEMBER}
assert {w["node_ip_address"] for w in state.workers().values()} == {HEAD, MEMBER}
assert [job["DriverIPAddress"] for job in state.jobs()] == [MEMBER]
assert all(address in internal_api.memory_summary() for address in probes)

for address, host in ((HEAD, "head.example"), ("127.0.0.1", "localhost")):
    page = urllib.request.urlopen(urllib.request.Request(f"http://{address}:9090/metrics",
        headers={"Host": host})).read().decode()
    assert f'ray_node_network_receive_speed{{SessionName="{runtime.get_session_name()}"}}' in page, page
try:
    urllib.request.urlopen(f"http://{MEMBER}:9090/metrics")
except OSError as e:
    print(e)
"""


def test_nodes_use_the_addresses_that_they_advertise(binary: str) -> None:
    output = run_in_namespaces(SCRIPT, PROGRAM, binary)
    assert "mobula join 10.77.0.1:6380" in output
    assert "Connection refused" in output  # Without the flag, metrics are served on loopback only.
