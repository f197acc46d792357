"""Ranks find each other if their nodes advertise a name, an IPv6 address or an address outside NAT."""

import pytest
from support.namespaces import run_in_namespaces

HOSTS = """
ip addr add 10.77.0.11/24 dev wire
ip addr add fd77::1/64 dev wire nodad; far ip addr add fd77::2/64 dev wire nodad
printf '127.0.0.1 localhost\\n127.0.1.1 own.example\\n10.77.0.11 near.example\\n10.77.0.2 far.example\\n' > "$DIR/hosts"
mount --bind "$DIR/hosts" /etc/hosts
"""


def test_the_local_address_and_interface_of_an_advertised_address(binary):
    program = """
import pytest
from mobula.train._network import interface_of, local_address

for advertised, peer, local in [
    ("10.77.0.1", "10.66.0.2", "10.77.0.1"), ("near.example", "far.example", "10.77.0.11"),
    ("fd77::1", "fd77::2", "fd77::1"),
    ("own.example", "far.example", "10.77.0.1"), ("203.0.113.1", "10.77.0.2", "10.77.0.1"),
    ("2001:db8::1", "fd77::2", "fd77::1"),
]:
    assert (local_address(advertised, peer), interface_of(local)) == (local, "wire"), advertised
assert (local_address("127.0.0.2", "127.0.0.1"), interface_of("127.0.0.2")) == ("127.0.0.2", "lo")
with pytest.raises(OSError, match="--advertise"):
    local_address("203.0.113.1", "203.0.113.2")
"""
    run_in_namespaces(HOSTS + '"$PYTHON" "$DIR/program.py"', program, binary)


@pytest.mark.long
@pytest.mark.parametrize(("near", "far"), [("near.example", "far.example"), ("fd77::1", "fd77::2")])
def test_torch_trains_across_nodes(binary, near, far):
    pytest.importorskip("torch")
    script = f"""
ip link set decoy down
if [ {near} = fd77::1 ]; then ip -4 addr flush dev wire; far ip -4 addr flush dev wire; fi
"$MOBULA" up --listen 0.0.0.0 --advertise {near} --dir "$DIR/a" --detach --cpus 1 --gpus 0
far "$MOBULA" join {near} --listen 0.0.0.0 --advertise {far} --token "$(cat "$DIR/a/join-token")" \
 --dir "$DIR/b" --detach --cpus 1 --gpus 0
"$PYTHON" "$DIR/program.py"
"""
    program = """
import os
import mobula
from mobula import train
from mobula.train.torch import TorchConfig, TorchTrainer

def loop():
    import torch

    total = torch.ones(1)
    torch.distributed.all_reduce(total)
    train.report({"total": total.item()})

mobula.init(address=os.environ["DIR"] + "/a")
run = train.RunConfig("run", os.environ["DIR"])
print(TorchTrainer(loop, torch_config=TorchConfig(timeout_s=120), scaling_config=train.ScalingConfig(2),
    run_config=run).fit().metrics)
"""
    assert "'total': 2.0" in run_in_namespaces(HOSTS + script, program, binary)
