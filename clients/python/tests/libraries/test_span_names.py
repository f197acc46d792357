"""The spans of the libraries have the names of the user's operators, trials and deployments."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from opentelemetry import trace

import mobula
import mobula.data
from mobula import serve, tune

HOOK = """
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
import os

def setup():
    if os.getpid() != {driver}:  # A global provider would stay for the other tests.
        trace.set_tracer_provider(TracerProvider())
"""


@pytest.fixture
def traced_workers(binary: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / "trace_workers.py").write_text(HOOK.format(driver=os.getpid()))
    monkeypatch.syspath_prepend(tmp_path)
    with mobula.init(num_cpus=1, _tracing_startup_hook="trace_workers:setup"):
        yield


def test_spans_name_the_operator_the_trial_and_the_deployment(traced_workers: None, tmp_path: Path) -> None:
    def observe(_: object = None) -> dict[str, str]:
        span = trace.get_current_span()
        return {"span": span.name, "name": span.attributes.get("mobula.name", "")}

    (row,) = mobula.data.range(1).map(observe).take_all()
    assert row["span"] == "run ReadRange->Map(observe)"

    class Search(tune.Trainable):
        def step(self) -> dict[str, object]:
            return {**observe(), "done": True}

    (trial,) = tune.run(Search, storage_path=tmp_path, verbose=0).trials
    assert (trial.last_result["span"], trial.last_result["name"]) == ("run Search.advance", str(trial))

    @serve.deployment
    class Model:
        def predict(self) -> dict[str, str]:
            return observe()

        def generate(self) -> Iterator[dict[str, str]]:
            yield observe()

    serve.start(proxy_location="Disabled")
    model = serve.run(Model.bind(), name="shop")
    assert model.predict.remote().result() == {"span": "run shop:Model.call", "name": "shop:Model.predict"}
    assert list(model.options(stream=True).generate.remote()) == [
        {"span": "run shop:Model.stream", "name": "shop:Model.generate"}
    ]
    with pytest.raises(TypeError, match=r"shop:Model\.predict\(\)"):
        model.predict.remote("unexpected").result()
