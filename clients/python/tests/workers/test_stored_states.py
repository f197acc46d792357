"""The checkpoints and the definitions that earlier versions have stored keep opening."""

from __future__ import annotations

import base64
import json
import subprocess
import sys
from pathlib import Path

from mobula._release import catalog

SAMPLES = Path(__file__).parent / "testdata"


def test_a_checkpoint_of_0_4_0_gets_the_classes_of_the_running_script() -> None:
    command = [sys.executable, str(SAMPLES / "release.py"), "open", str(SAMPLES / "checkpoint-0.4.0.json")]
    assert subprocess.check_output(command, text=True).splitlines() == ["True 119 True True"] * 2


def test_version_1_of_the_catalog_is_read() -> None:
    ((_, *buffers),) = json.loads((SAMPLES / "catalog-1.json").read_text())
    entries = catalog.read([base64.b64decode(buffer) for buffer in buffers])
    assert {("Line", True), ("Store.Config", True), ("tax", False)} <= {(e.qualified, e.is_class) for e in entries}
    assert catalog.read([b"the data of an array"]) == []
