"""``python -m mobula.bench network`` on a cluster whose nodes share this machine."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from mobula import bench
from mobula._network_bench import command
from mobula._network_bench.patterns import PATTERNS, Pattern, Sample
from mobula._network_bench.payload import WrongBytesError, payloads
from mobula._network_bench.peer import Peer, remove_snapshot
from mobula.cluster_utils import Cluster

SMALL = ["--megabytes", "1.5", "--part-megabytes", "0.2", "--rounds", "1"]


@pytest.fixture(scope="module")
def four_nodes(module_cluster: Cluster) -> Cluster:
    for _ in range(4):
        module_cluster.add_node(num_cpus=0)
    return module_cluster


def test_patterns_are_printed_beside_the_rate_of_a_link(four_nodes: Cluster, tmp_path: Path) -> None:
    names = [name for name in PATTERNS if name != "working_dir"]
    results = tmp_path / "results.json"
    arguments = ["network", "--address", four_nodes.address, "--json", str(results), *SMALL, *names]
    done = subprocess.run([sys.executable, "-m", "mobula.bench", *arguments], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    assert "MB/s (plain TCP)" in done.stdout
    assert "the ratios mean little" in done.stdout
    assert [line.split()[0] for line in done.stdout.splitlines()[-len(names) :]] == names
    report = json.loads(results.read_text())
    found = {pattern["name"]: pattern for pattern in report["patterns"]}
    assert (report["nodes"], list(found)) == (3, names)
    assert found["shuffle"]["link_seconds"] == pytest.approx(1e6 / report["bytes_per_second"])
    assert found["shuffle"]["ratio"] == pytest.approx(found["shuffle"]["seconds"] / found["shuffle"]["link_seconds"])


@pytest.mark.long
def test_the_working_dir_stays_on_no_node(four_nodes: Cluster) -> None:
    bench.main(["network", "--address", four_nodes.address, "working_dir", *SMALL])
    directories = [Path(node.directory) for node in four_nodes.list_all_nodes()]
    assert [path for directory in directories for path in (directory / "runtime").glob("[!.]*")] == []
    assert all((directory / "runtime").is_dir() for directory in directories)


def test_one_value_is_the_yardstick_if_plain_tcp_cannot_connect(
    four_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(command, "tcp_rate", lambda team, size: None)
    bench.main(["network", "--address", four_nodes.address, "--nodes", "1", "one_copy", *SMALL])
    output = capsys.readouterr().out
    assert "because plain TCP cannot connect" in output
    assert output.splitlines()[-2].startswith("PATTERN")
    assert output.splitlines()[-1].startswith("one_copy")


def test_a_time_that_is_lost_in_the_noise_is_not_printed_as_zero(
    four_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(PATTERNS, "working_dir", Pattern(lambda team, load: Sample(0.0, load.size), 1))
    bench.main(["network", "--address", four_nodes.address, "--nodes", "1", "working_dir", *SMALL])
    assert "too short to measure" in capsys.readouterr().out.splitlines()[-1]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--nodes", "8"], "needs 9 nodes, but the cluster has 4"),
        (["--nodes", "2", "shards"], "need --nodes 3 or more"),
        (["--timeout", "0.001"], "have not finished within 0.001 s: .* raise --timeout"),
    ],
)
def test_too_few_nodes_or_too_little_time_are_an_error(four_nodes: Cluster, arguments: list[str], message: str) -> None:
    with pytest.raises(SystemExit, match=message):
        bench.main(["network", "--address", four_nodes.address, *arguments])


def test_a_missing_node_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match=f"network: .*{tmp_path.name}"):
        bench.main(["network", "--address", str(tmp_path)])


@pytest.mark.parametrize("arguments", [["typo"], ["--megabytes", "nan"], ["--rounds", "0"]])
def test_wrong_flags_are_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        bench.main(["network", *arguments])


def test_one_wrong_byte_is_noticed() -> None:
    peer = Peer("mobula")
    sent = payloads(1, 1001)
    array = sent[0].array()
    array[1000] ^= 1
    peer.keep(array)
    with pytest.raises(WrongBytesError, match="wrong at byte 1,000"):
        peer.verify(sent)
    with pytest.raises(WrongBytesError, match="0 values have arrived"):
        peer.verify(sent)
    peer.prepare_sums(sent, 0)
    with pytest.raises(WrongBytesError):
        peer.verify_sums(sent, 2)


def test_a_directory_with_other_files_is_not_removed(tmp_path: Path) -> None:
    (tmp_path / "notes.txt").touch()
    remove_snapshot(str(tmp_path), payloads(1, 1))
    assert (tmp_path / "notes.txt").exists()
