"""`mobula doctor --gpus` on nodes with declared GPUs and a stand-in for torch. tests/libraries runs its all-reduce with
real torch.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.eventually import eventually
from support.nodes import environment

import mobula
from mobula import _gpu_check
from mobula.cluster_utils import Cluster

TORCH = """
import os, threading
from types import SimpleNamespace

__version__ = "0"
visible = os.environ["CUDA_VISIBLE_DEVICES"]  # As in CUDA, later changes have no effect.
device = SimpleNamespace(uuid=os.environ["MACHINE"] + visible, name="Stand-in")
cuda = SimpleNamespace(is_available=lambda: True, device_count=lambda: len(visible.split(",")),
    get_device_properties=lambda _: device)
error = 0

def full(shape, value, device):
    import numpy
    return numpy.full(8, value + error)
"""


@pytest.fixture(scope="module")
def cluster(module_cluster: Cluster) -> None:
    module_cluster.add_node(num_gpus=2, env_vars={"MACHINE": "a"})
    module_cluster.connect()
    module_cluster.add_node(num_gpus=1, env_vars={"MACHINE": "b"})


def await_free(gpus: int) -> None:
    eventually(lambda: mobula.available_resources().get("GPU", 0) == gpus, f"{gpus} free GPUs")


def doctor(binary: str, directory: Path, *flags: str, change: str = "", **variables: str) -> dict[str, str]:
    """Returns the status and the detail of each check. ``change`` is a statement that is appended to the stand-in."""
    (directory / "torch").mkdir(exist_ok=True)
    (directory / "torch/__init__.py").write_text(TORCH + change)
    (directory / "torch/distributed.py").write_text("is_available = is_nccl_available = lambda: True")
    env = environment(MOBULA_PYTHON=sys.executable, PYTHONPATH=str(directory)) | variables
    done = subprocess.run(
        [binary, "doctor", "--gpus", "--json", *flags],
        env=env,
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
    )
    findings = json.loads(done.stdout)["findings"]
    assert done.returncode == any(f["status"] == "error" for f in findings)
    assert all(f["fix"] or f["status"] == "ok" for f in findings)
    return {f["check"]: f"{f['status']}: {f['detail']}" for f in findings}


@pytest.mark.quick_cases("-all-reduce-ok-correct sum on 3 GPUs")
@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("change", "check", "status", "text"),
    [
        ("", "all-reduce", "ok", "correct sum on 3 GPUs"),
        ("device.uuid = visible", "devices", "error", "Several actors compute on the device 0: rank"),
        ("visible = '0,1'", "devices", "error", "torch sees 2"),
        ("raise ImportError('missing')", "devices", "error", "cannot import torch: missing"),
        ("cuda.is_available = lambda: False", "devices", "error", "finds no GPU"),
        ("error = 1", "all-reduce", "error", "from 9 to 9 instead of 6"),
        ("if device.uuid == 'b0': full = lambda *_, **__: os._exit(1)", "all-reduce", "error", "failed"),
    ],
)
def test_the_findings_describe_the_devices(
    binary: str, tmp_path: Path, change: str, check: str, status: str, text: str
) -> None:
    found = doctor(binary, tmp_path, change=change)
    await_free(3)
    assert list(found)[-1] == check and found[check].startswith(status) and text in found[check], found


@pytest.mark.long
@pytest.mark.usefixtures("cluster")
def test_a_stuck_actor_is_named_and_stopped(binary: str, tmp_path: Path) -> None:
    found = doctor(binary, tmp_path, "--timeout=5s", change="cuda.is_available = threading.Event().wait")
    await_free(3)
    assert found["devices"].startswith("error: No answer within 5 s from rank 0 on ")


@pytest.mark.long
@pytest.mark.usefixtures("cluster")
def test_busy_gpus_are_not_waited_for(binary: str, tmp_path: Path) -> None:
    groups = []
    for taken, free, text in [
        (2, 1, "warning: Some GPUs are in use, so the check covers only 1 of 3"),
        (1, 0, "error: No GPU is free"),
    ]:
        groups.append(mobula.util.placement_group([{"GPU": taken}]))
        await_free(free)
        assert doctor(binary, tmp_path)["gpus"].startswith(text)
    for group in groups:
        mobula.util.remove_placement_group(group)
    await_free(3)


@pytest.mark.long
def test_missing_gpus_and_a_missing_cluster_are_errors(binary: str, tmp_path: Path) -> None:
    assert doctor(binary, tmp_path, "--address=local", CUDA_VISIBLE_DEVICES="") == {"gpus": "error: No node has a GPU."}
    assert doctor(binary, tmp_path, f"--address={tmp_path}")["cluster"].startswith("error: no Mobula node runs at")


@pytest.mark.parametrize(
    ("script", "timeout", "text"),
    [
        ("exec sleep 600", "50ms", "within 200ms"),
        ("exit 0", "1m", "no result"),
        ("echo No module >&2; exit 1", "1m", "No module"),
    ],
)
def test_a_driver_without_a_result_is_an_error(
    binary: str, tmp_path: Path, script: str, timeout: str, text: str
) -> None:
    python = tmp_path / "python"
    python.write_text(f"#!/bin/sh\n{script}\n")
    os.chmod(python, 0o755)
    (finding,) = doctor(binary, tmp_path, f"--timeout={timeout}", MOBULA_PYTHON=str(python)).values()
    assert finding.startswith("error") and text in finding


@pytest.mark.parametrize(
    "flags", ["--address=local", "--timeout=1s", "--gpus --port=1", "--gpus --dir=x", "--gpus --timeout=0"]
)
def test_flags_that_would_have_no_effect_are_refused(binary: str, flags: str) -> None:
    assert (
        subprocess.run([binary, "doctor", *flags.split()], capture_output=True, timeout=60, check=False).returncode == 2
    )


def test_a_machine_without_what_nccl_needs_gets_warnings(capsys: pytest.CaptureFixture[str]) -> None:
    _gpu_check._judge_devices(
        {"small": _gpu_check.Device("a", "", 64 << 20, False), "limited": _gpu_check.Device("b", "", 1 << 30, True)}
    )
    output = capsys.readouterr().out
    assert "less than 1 GB for small." in output and "is limited for limited." in output
