"""Functions and actors of TypeScript, called from Python."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

import mobula
from mobula.exceptions import CrossLanguageError, NotFoundError, RayTaskError, WorkerStartError

PACKAGE = Path(__file__).resolve().parents[3] / "typescript"
WAIT_S = 60

TOOLS = """
import { remote, currentTask, pythonFunction, get } from "mobula";

export const square = (x) => x * x;
export const length = remote("length", (array) => [array.constructor.name, array.length]);
export async function root(x) {
  return get(pythonFunction("math", "sqrt").remote(x));
}
export function fail() {
  throw new RangeError("too far");
}
export class Counter {
  #n;
  constructor(n) {
    this.#n = n;
  }
  async add(by) {
    return (this.#n += by);
  }
}
"""


@pytest.fixture(scope="module")
def tools(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A driver's directory with a module and the npm package."""
    if shutil.which("node") is None or not (PACKAGE / "dist" / "worker" / "index.js").exists():
        pytest.skip("there is no Node.js, or the npm package is not built: make typescript")
    directory = tmp_path_factory.mktemp("typescript")
    (directory / "tools.mjs").write_text(TOOLS)
    (directory / "node_modules").mkdir()
    (directory / "node_modules" / "mobula").symlink_to(PACKAGE)
    before = Path.cwd()
    os.chdir(directory)
    mobula.init(num_cpus=2)
    yield directory
    mobula.shutdown()
    os.chdir(before)


def test_a_function_of_typescript_is_called(tools: Path) -> None:
    square = mobula.typescript_function("./tools.mjs#square")
    assert mobula.get(square.remote(square.remote(3)), timeout=WAIT_S) == 81
    assert mobula.get(
        mobula.typescript_function("./tools.mjs#length").remote(np.zeros(3, np.int32)), timeout=WAIT_S
    ) == ["Int32Array", 3]


def test_it_calls_python(tools: Path) -> None:
    assert mobula.get(mobula.typescript_function("./tools.mjs#root").remote(9), timeout=WAIT_S) == 3


def test_an_actor_of_typescript_keeps_its_state(tools: Path) -> None:
    counter = mobula.typescript_actor("./tools.mjs#Counter").remote(10)
    counter.add.remote(1)
    assert mobula.get(counter.add.remote(2), timeout=WAIT_S) == 13


def test_what_goes_wrong_there_is_told(tools: Path) -> None:
    with pytest.raises(RayTaskError, match="too far") as caught:
        mobula.get(mobula.typescript_function("./tools.mjs#fail").remote(), timeout=WAIT_S)
    assert isinstance(caught.value.cause, CrossLanguageError)
    assert caught.value.cause.type_name == "RangeError"
    with pytest.raises(NotFoundError, match="neither exports nor registers cube"):
        mobula.get(mobula.typescript_function("./tools.mjs#cube").remote(3), timeout=WAIT_S)
    with pytest.raises(ValueError, match='"module#name"'):
        mobula.typescript_function("square")


def test_a_node_js_that_is_not_there_is_told(tools: Path) -> None:
    f = mobula.typescript_function("./tools.mjs#square", runtime_env={"env_vars": {"MOBULA_NODE": "/nowhere/node"}})
    with pytest.raises(WorkerStartError, match="/nowhere/node"):
        mobula.get(f.remote(3), timeout=WAIT_S)
