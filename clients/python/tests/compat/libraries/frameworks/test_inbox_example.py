"""examples/inbox embeds each text once, and continues after it was killed. The first run downloads the model."""

import os
import subprocess
import sys

import numpy as np
import pyarrow.parquet as pq
import pytest
from support.environments import PROJECT
from support.eventually import eventually

pytestmark = [pytest.mark.timeout(900), pytest.mark.usefixtures("binary")]

TEXTS = ["The cat sleeps on the sofa.", "Shares fell after the report.", "A kitten naps on the couch."]


def test_each_text_is_embedded_once_and_a_run_loads_the_model_once(tmp_path):
    inbox, output, log = tmp_path / "inbox", tmp_path / "output", tmp_path / "log"
    inbox.mkdir()

    def start():
        command = [sys.executable, PROJECT.parents[1] / "examples/inbox/embed.py", inbox, output]
        environment = {name: value for name, value in os.environ.items() if name != "MOBULA_ADDRESS"}
        with log.open("w") as file:
            return subprocess.Popen(command, stdout=file, stderr=file, env=environment)

    def embed(program, number):
        (inbox / "next.part").write_text(TEXTS[number])
        (inbox / "next.part").rename(inbox / f"{number}.txt")
        eventually(
            lambda: program.poll() is not None or len(list(output.glob("vectors/*.parquet"))) > number, seconds=400
        )
        assert program.poll() is None, log.read_text()

    program = start()
    try:
        embed(program, 0)
        program.kill()
        program.wait()
        program = start()
        embed(program, 1)
        embed(program, 2)
        program.terminate()
        assert program.wait(60) == 0, log.read_text()
    finally:
        program.kill()
        program.wait()

    assert log.read_text().count("loaded the model") == 1
    rows = pq.read_table(output / "vectors").to_pylist()
    assert [row["text"] for row in rows] == TEXTS
    cat, shares, kitten = (np.array(row["vector"]) for row in rows)
    assert cat @ cat == pytest.approx(1, abs=1e-4) and cat @ kitten > 0.5 > cat @ shares
