"""The usage and the metrics show each GPU's load, and the actor that has it. A script stands in for nvidia-smi."""

from __future__ import annotations

import json
import os
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually

import mobula

pytestmark = pytest.mark.needs("memory usage")

SCRIPT = Path(__file__).parents[4] / "cmd" / "mobula" / "testdata" / "nvidia-smi"


def test_each_gpu_has_its_load_and_its_actor(binary: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "nvidia-smi").symlink_to(SCRIPT)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "1,0")

    @mobula.remote(num_gpus=1)
    class Model:
        def device(self) -> str:
            return os.environ["CUDA_VISIBLE_DEVICES"]

    with mobula.init("local", num_cpus=1, _metrics_export_port=0) as context:
        model = Model.remote()
        uuid = {"0": "GPU-aa", "1": "GPU-bb"}[mobula.get(model.device.remote())]

        def gpus() -> list[dict[str, object]]:
            command = [binary, "usage", "--json", "--address", context["session_dir"]]
            return json.loads(subprocess.check_output(command, timeout=60))["nodes"][0]["gpus"]

        eventually(lambda: gpus()[0]["uuid"])
        rows = gpus()
        assert [(g["uuid"], g["utilization"], g["memory_bytes"]) for g in rows] == [
            ("GPU-bb", 0.1, 2 << 30),
            ("GPU-aa", 0.75, 1 << 30),
        ]
        (held,) = [g for g in rows if g["holders"]]
        actor = model._actor_id.hex()
        assert (held["uuid"], [h["actor_id"] for h in held["holders"]]) == (uuid, [actor])

        url = f"http://127.0.0.1:{mobula.nodes()[0]['MetricsExportPort']}/metrics"
        with urllib.request.urlopen(url, timeout=60) as response:
            lines = response.read().decode().splitlines()

    def values(name: str, *words: str) -> list[str]:
        return [line.split()[-1] for line in lines if line.startswith(name + "{") and all(w in line for w in words)]

    assert values("ray_node_gpus_utilization", 'GpuIndex="1"', "GPU-aa") == ["75"]
    assert values("ray_node_gram_used") == ["2048", "1024"]
    assert values("ray_node_gpu_holders", actor, f'GpuIndex="{held["index"]}"') == ["1"]


@pytest.mark.parametrize(
    ("figures", "want", "measured"),
    [
        ("[N/A], 1, 2", [None, 1 << 20], {"gpu_memory_bytes", "ray_node_gram_used"}),
        ("50, [N/A], [N/A]", [0.5, None], {"gpus_used", "ray_node_gpus_utilization"}),
    ],
    ids=["MIG mode", "shared memory"],
)
def test_a_missing_figure_is_left_out_and_is_not_zero(
    binary: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    figures: str,
    want: list[float | None],
    measured: set[str],
) -> None:
    (tmp_path / "nvidia-smi").write_text(SCRIPT.read_text().replace("75, 1024, 143771", figures))
    (tmp_path / "nvidia-smi").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0")
    with mobula.init("local", num_cpus=1, _metrics_export_port=0) as context:

        def usage() -> Any:
            command = [binary, "usage", "--json", "--address", context["session_dir"]]
            return json.loads(subprocess.check_output(command, timeout=60))["nodes"][0]

        eventually(lambda: usage()["gpus"][0]["uuid"])
        node = usage()
        url = f"http://127.0.0.1:{mobula.nodes()[0]['MetricsExportPort']}/metrics"
        with urllib.request.urlopen(url, timeout=60) as response:
            metrics = {line.partition("{")[0] for line in response.read().decode().splitlines()}
    assert [node["gpus"][0]["utilization"], node["gpus"][0]["memory_bytes"]] == want
    names = {"gpus_used", "gpu_memory_bytes", "ray_node_gpus_utilization", "ray_node_gram_used"}
    assert names & {*node["capacity"], *metrics} == measured
