"""Time limits and streams that stop early, on other nodes and after the loss of a node."""

import itertools
import time

import pytest
from support.eventually import eventually

import mobula
from mobula.exceptions import TimeLimitExceededError


def test_limits_and_stops_hold_on_other_nodes_and_after_their_loss(cluster, tmp_path):
    far = {"num_cpus": 0, "resources": {"far": 0.1}}

    @mobula.remote(**far)
    def endless():
        try:
            while True:
                yield bytes(200_000)
                time.sleep(0.01)
        finally:
            (tmp_path / "stopped").touch()

    @mobula.remote(time_limit=0.5, retry_exceptions=True, retry_delay=0, max_retries=-1, **far)
    def hangs_once_after_the_loss():
        if (tmp_path / "hang").exists():
            (tmp_path / "hang").unlink()
            time.sleep(600)
        return bytes(200_000)

    @mobula.remote(**far)
    def owner():
        hangs = mobula.remote(lambda: time.sleep(600))
        return [hangs.options(time_limit=0.01, resources={"later": 1}).remote()]

    cluster.add_node(num_cpus=1)
    lost = cluster.add_node(num_cpus=1, resources={"far": 1})
    mobula.init(address=cluster.address)
    (item,) = itertools.islice(endless.remote(), 1)
    eventually((tmp_path / "stopped").exists)
    result = hangs_once_after_the_loss.remote()
    assert mobula.wait([result], timeout=60, fetch_local=False)[0]
    (transferred,) = mobula.get(owner.remote(), timeout=60)
    (tmp_path / "stopped").unlink()
    (tmp_path / "hang").touch()
    cluster.remove_node(lost, allow_graceful=False)
    cluster.add_node(num_cpus=1, resources={"far": 1, "later": 1})

    assert mobula.get([item, result], timeout=60) == [bytes(200_000)] * 2
    assert not (tmp_path / "hang").exists()
    eventually((tmp_path / "stopped").exists)
    with pytest.raises(TimeLimitExceededError):
        mobula.get(transferred, timeout=60)
