"""The processes of Data, Tune, Serve and RL start with their GPUs. Train has a test of its own."""

from pathlib import Path

import pytest
from support.proc import PROC

import mobula
from mobula import data, rl, serve, tune


@pytest.fixture
def first_devices(binary, monkeypatch):
    def read():
        """Returns the variable as the kernel gave it to the interpreter."""
        variables = dict(
            entry.partition("=")[::2] for entry in Path(f"{PROC}/self/environ").read_text(errors="replace").split("\0")
        )
        assert [variables["CUDA_VISIBLE_DEVICES"]] == mobula.get_gpu_ids()
        return variables["CUDA_VISIBLE_DEVICES"]

    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "5,7")
    mobula.shutdown()
    with mobula.init("local", num_cpus=2, num_gpus=2):
        yield read


def test_data(first_devices):
    rows = data.range(2, override_num_blocks=2).map(lambda row: {"device": first_devices()}, num_gpus=1).take_all()
    assert len(rows) == 2 and {row["device"] for row in rows} <= {"5", "7"}


def test_tune(first_devices, tmp_path):
    trial = tune.with_resources(lambda config: {"device": first_devices()}, {"gpu": 1})
    results = tune.Tuner(
        trial, tune_config=tune.TuneConfig(num_samples=2), run_config=tune.RunConfig(storage_path=str(tmp_path))
    ).fit()
    assert len(results) == 2 and {result.metrics["device"] for result in results} <= {"5", "7"}


def test_serve(first_devices):
    @serve.deployment(ray_actor_options={"num_gpus": 1, "num_cpus": 0})
    def model():
        return first_devices()

    serve.start(proxy_location="Disabled")
    try:
        handles = [serve.run(model.bind(), name=name, route_prefix=None) for name in "ab"]
        assert {handle.remote().result() for handle in handles} == {"5", "7"}
    finally:
        serve.shutdown()


def test_rl(first_devices):
    algorithm = (
        rl.PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=2, num_gpus_per_env_runner=1).build()
    )
    try:
        assert set(
            algorithm.env_runner_group.foreach_env_runner(lambda _: first_devices(), local_env_runner=False)
        ) == {"5", "7"}
    finally:
        algorithm.stop()
