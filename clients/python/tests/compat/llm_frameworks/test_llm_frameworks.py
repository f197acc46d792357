"""Frameworks for language models start through their own entry points, on two nodes with declared GPUs and without a
route to other machines.

Only the code that needs a device is replaced, by ``stand_ins``. The packages are pinned in ``requirements``, and take
gigabytes. If MOBULA_THIRD_PARTY_ENVS names a directory, the environments stay there for the next run.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import venv
from pathlib import Path

import pytest
from support.namespaces import run_in_namespaces

HERE = Path(__file__).parent
CLIENTS = HERE.parents[3]
INSTALL_S = 900
RUN_S = 900
NO_TELEMETRY = {
    "DO_NOT_TRACK": "1",
    "VLLM_NO_USAGE_STATS": "1",
    "RAY_USAGE_STATS_ENABLED": "0",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "HF_HUB_OFFLINE": "1",
    "WANDB_MODE": "disabled",
    "AWS_EC2_METADATA_DISABLED": "true",
}
ON_THE_CPU = {"OMP_NUM_THREADS": "1", "TORCHDYNAMO_DISABLE": "1"}
TWO_GPUS = {"near:0", "far:0"}
FOUR_GPUS = TWO_GPUS | {"near:1", "far:1"}

pytestmark = pytest.mark.timeout(INSTALL_S + RUN_S + 300)


def install(name: str, home: Path) -> None:
    """Installs the pinned packages, with Mobula and mobula-ray from this checkout.

    Ray's libraries need Ray's wheel instead of mobula-ray.
    """
    pins = HERE / "requirements" / f"{name}.txt"
    installed = home / "installed.txt"
    if not installed.exists() or installed.read_text() != pins.read_text():
        venv.create(home, clear=True, symlinks=True)
        subprocess.run(
            ["uv", "pip", "sync", "--quiet", "--python", home / "bin/python", pins], check=True, timeout=INSTALL_S
        )
        shutil.copy(pins, installed)
    [packages] = home.glob("lib/*/site-packages")
    clients = ["python"] if name == "ray_llm" else ["python", "python-ray"]
    (packages / "mobula.pth").write_text("".join(f"{CLIENTS / client / 'src'}\n" for client in clients))


@pytest.fixture(scope="module")
def environments(tmp_path_factory):
    temporary = tmp_path_factory.mktemp("environments")
    yield Path(os.environ.get("MOBULA_THIRD_PARTY_ENVS") or temporary)
    shutil.rmtree(temporary)


@pytest.fixture
def run(binary, environments, tmp_path):
    def run(name: str, command: str, gpus: int = 1, **variables: str) -> list[dict]:
        """Runs a shell command in the environment ``name``, and returns the events that the stand-ins recorded."""
        home = environments / name
        events = tmp_path / "events"
        log = tmp_path / "log"
        install(name, home)
        env = (
            NO_TELEMETRY | ON_THE_CPU | variables | {"COMMAND": command, "GPUS": gpus, "RUN_S": RUN_S, "EVENTS": events}
        )
        env |= {
            "PATH": f"{home}/bin:{os.environ['PATH']}",
            "PYTHONPATH": HERE / "stand_ins",
            "PROGRAMS": HERE / "programs",
        }
        env |= {
            "MOBULA_PYTHON": home / "bin/python",
            "VLLM_CACHE_ROOT": home / "cache",
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONUNBUFFERED": 1,
        }
        script = [
            shlex.join(["export", *(f"{key}={value}" for key, value in env.items())]),
            shlex.join(["cd", str(tmp_path)]),
            "exec >log 2>&1",
        ]
        if name != "xenna":
            script.append('python "$PROGRAMS/make_inputs.py"')
        log.touch()
        try:
            run_in_namespaces("\n".join([*script, (HERE / "cluster.sh").read_text()]), "", binary)
        finally:
            print(log.read_text(errors="replace")[-30_000:])
        return [json.loads(line) for line in events.read_text().splitlines()]

    return run


def devices(events: list[dict], kind: str) -> set[str]:
    return {event["device"] for event in events if event["kind"] == kind}


def assert_trained(events: list[dict]) -> None:
    """Checks that both GPUs trained and generated, and that both generated with the same new weights in the second
    step.
    """
    assert devices(events, "train") == devices(events, "generate") == TWO_GPUS
    one, other = (
        {event["weights"] for event in events if event["kind"] == "generate" and event["device"] == device}
        for device in TWO_GPUS
    )
    assert one == other and len(one) == 2
    assert max(one) - min(one) > 0.05, "the sum of the squared weights has changed no more than weight decay explains"


def test_vllm_in_a_driver_shards_a_model_across_nodes(run):
    assert devices(run("vllm", 'python "$PROGRAMS/vllm_driver.py"', gpus=2), "generate") == FOUR_GPUS


def test_vllm_in_an_actor_uses_the_actors_placement_group(run):
    assert devices(run("vllm", 'python "$PROGRAMS/vllm_in_actor.py"'), "generate") == TWO_GPUS


def test_vllm_serves_with_a_replica_on_each_node(run):
    flags = "--data-parallel-backend ray --data-parallel-size 2 --data-parallel-size-local 1 --api-server-count 1"
    assert devices(run("vllm", f'python "$PROGRAMS/vllm_serve.py" {flags}'), "generate") == TWO_GPUS


def test_verl_trains(run):
    assert_trained(
        run("verl", '. "$PROGRAMS/verl_grpo.sh"', VERL_USE_EXTERNAL_MODULES="verl_stand_in", VERL_ENGINE_DEVICE="cuda")
    )


def test_openrlhf_trains(run):
    assert_trained(run("openrlhf", '. "$PROGRAMS/openrlhf_grpo.sh"', DS_ACCELERATOR="cpu"))


@pytest.mark.parametrize("mode", ["STREAMING", "BATCH"])
def test_xenna_runs_a_stage_on_every_gpu(run, mode):
    # cosmos-xenna assigns the GPUs itself. It sets this variable only for a cluster that it starts.
    events = run(
        "xenna", f'python "$PROGRAMS/xenna_pipeline.py" {mode}', gpus=2, RAY_EXPERIMENTAL_NOSET_CUDA_VISIBLE_DEVICES="1"
    )
    assert devices(events, "stage") == FOUR_GPUS


@pytest.mark.parametrize("library", ["serve", "data"])
def test_ray_libraries_generate_text(run, library):
    assert (
        devices(run("ray_llm", f'python -m mobula.ray --libraries=ray "$PROGRAMS/ray_{library}_llm.py"'), "generate")
        == TWO_GPUS
    )
