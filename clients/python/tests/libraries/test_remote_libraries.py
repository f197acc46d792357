"""The libraries with a remote driver.

Paths below /proc/self/cwd stand for the driver's own disk, because the node has another working directory.
"""

from __future__ import annotations

import os
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.eventually import SECONDS
from support.nodes import environment, nodes

import mobula
from mobula import data, serve, train, tune
from mobula.serve._deploy import deploy_config

UNSHARED = "/proc/self/cwd"


@pytest.fixture(autouse=True, scope="module")
def _remote(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with nodes(binary) as group, pytest.MonkeyPatch.context() as patch:
        head = group.start("head", "up", env={"MOBULA_PYTHON": sys.executable})
        for name in os.environ.keys() - environment().keys():
            patch.delenv(name)
        patch.setenv("RAY_AUTH_TOKEN", head.token)
        patch.setenv("MOBULA_PRELOAD", "")
        patch.chdir(tmp_path_factory.mktemp("laptop"))
        with mobula.init(head.url.replace("http", "mobula")):
            yield


def test_a_dataset_uses_shared_folders_and_refuses_others(tmp_path: Path) -> None:
    data.range(50_000, override_num_blocks=2).write_parquet(tmp_path)
    assert sum(int(batch["id"].sum()) for batch in data.read_parquet(tmp_path).iter_batches(batch_size=None)) == sum(
        range(50_000)
    )
    Path("rows.csv").write_text("a\n1\n")
    with pytest.raises(FileNotFoundError, match=f"does not have this machine's file {UNSHARED}/rows.csv"):
        data.read_csv(f"{UNSHARED}/rows.csv")
    with pytest.raises(FileNotFoundError, match="not the same folder"):
        data.range(1).write_csv(f"{UNSHARED}/out")


def test_tune_and_train_need_shared_storage(tmp_path: Path) -> None:
    def tuner(storage: str) -> tune.Tuner:
        return tune.Tuner(
            lambda config: {"y": config["x"] + 1}, param_space={"x": 1}, run_config=tune.RunConfig(storage_path=storage)
        )

    def trainer(storage: str) -> train.DataParallelTrainer:
        return train.DataParallelTrainer(
            lambda: train.report({"y": 3}), run_config=train.RunConfig(storage_path=storage)
        )

    assert tuner(str(tmp_path)).fit()[0].metrics["y"] == 2
    assert trainer(str(tmp_path)).fit().metrics["y"] == 3
    for make in (tuner, trainer):
        with pytest.raises(OSError, match=f"does not share {UNSHARED}/results"):
            make(f"{UNSHARED}/results").fit()


def test_serve_runs_an_application_from_a_directory_of_the_driver(tmp_path: Path) -> None:
    (tmp_path / "greeter.py").write_text(
        "from mobula import serve\n\napp = serve.deployment(lambda request: 'hello', name='greet').bind()\n"
    )
    application = {"name": "greeter", "import_path": "greeter:app", "runtime_env": {"working_dir": str(tmp_path)}}
    try:
        deploy_config({"http_options": {"port": 0}, "applications": [application]})
        assert serve.get_app_handle("greeter").remote(None).result() == "hello"
        with urllib.request.urlopen(serve.connect().root_url, timeout=SECONDS) as answer:
            assert answer.read() == b"hello"
    finally:
        serve.shutdown()
