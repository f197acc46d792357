"""What docs/clusters/services.md says, with services in each language that are installed in a new folder for each
release.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import Node, environment, loopback_host, nodes

import mobula
from mobula.exceptions import ActorDiedError, ActorUnavailableError
from mobula.util import state

pytestmark = pytest.mark.needs("local driver")

ROOT = Path(__file__).resolve().parents[4]
WARNING = "its code differs"
GUIDE = (ROOT / "docs" / "clusters" / "services.md").read_text()
(PYTHON,) = re.findall(r"<!-- file: service.py -->\n```python\n(.*?)```", GUIDE, re.DOTALL)
TYPESCRIPT = """
import { createInterface } from "node:readline";
import * as mobula from "mobula";
const Model = CLASS;
await mobula.init({ namespace: "search" });
const model = Model.options({ name: `model-${process.env.RELEASE}`, getIfExists: true, lifetime: "detached",
    maxRestarts: -1 }).remote();
for await (const _ of createInterface({ input: process.stdin })) console.log(await mobula.get(model.answer.remote()));
await mobula.shutdown();
"""
GO = """
package main
import ("bufio"; "context"; "fmt"; "os"; "github.com/mobula-dev/mobula/clients/go/mobula")
func main() {
    ctx, stop, err := mobula.Init(context.Background(), mobula.WithNamespace("search"))
    if err != nil { panic(err) }
    defer stop()
    model := NewCounterRemote(ctx, 0, mobula.Name("model-"+os.Getenv("RELEASE")), mobula.GetIfExists(),
        mobula.Detached(), mobula.MaxRestarts(-1))
    for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
        n, err := model.AddRemote(ctx, 0).Get(ctx)
        if err != nil { panic(err) }
        fmt.Println(n)
    }
}
"""
MODULES = {
    "lib.py": "class Model:\n    def answer(self):\n        return 1\n",
    "lib.mjs": "export class Model { answer() { return 1 } }",
}
SERVICES = {
    "python": PYTHON,
    "python-module": PYTHON.replace(
        "name = ", "import lib\nModel = mobula.remote(type('Model', (lib.Model,), {}))\nname = "
    ),
    "python-typescript": PYTHON.replace("Model.options", "mobula.typescript_actor('./lib.mjs#Model').options"),
    "typescript": TYPESCRIPT.replace("CLASS", 'mobula.actor("Model", class { answer() { return 1 } })'),
    "typescript-python": TYPESCRIPT.replace("CLASS", 'mobula.pythonClass("lib", "Model")'),
    "go": GO,
}
RESTARTS_WITHOUT_FOLDER = ("python", "go")


def install(kind: str, folder: Path, answer: int) -> Path:
    """Writes a release whose actor gives an answer, and returns the service's file."""
    (folder / "node_modules").mkdir(parents=True)
    (folder / "node_modules" / "mobula").symlink_to(ROOT / "clients" / "typescript")
    service = "service" + {"python": ".py", "typescript": ".mjs", "go": ".go"}[kind.partition("-")[0]]
    for name, text in {**MODULES, service: SERVICES[kind]}.items():
        (folder / name).write_text(text.replace("return 1", f"return {answer}"))
    if kind != "go":
        return folder / service
    for file in (ROOT / "tests" / "integration" / "goside").glob("*.go"):
        (folder / file.name).write_text(
            file.read_text().replace("func main() {}", "").replace("{n: start}", f"{{n: {answer}}}")
        )
    subprocess.run(
        ["go", "build", "-trimpath", "-o", folder / "service", *sorted(folder.glob("*.go"))], cwd=ROOT, check=True
    )
    return folder / "service"


@contextlib.contextmanager
def running(service: Path, node: Node, release: int, warnings: int = 0) -> Iterator[subprocess.Popen[str]]:
    command = [*{".py": [sys.executable], ".mjs": ["node"], "": []}[service.suffix], service]
    env = environment(MOBULA_ADDRESS=str(node.directory), RELEASE=str(release), PYTHONHASHSEED="random")
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, cwd=service.parent, env=env, stdin=pipe, stdout=pipe, stderr=pipe, text=True
    ) as process:
        try:
            yield process
        finally:
            print(errors := process.communicate(timeout=SECONDS)[1])
    assert (process.returncode, errors.count(WARNING)) == (0, warnings)


def ask(service: subprocess.Popen[str]) -> int:
    print(file=service.stdin, flush=True)
    return int(service.stdout.readline())


@pytest.mark.parametrize(
    "kind", [pytest.param(kind, marks=() if kind == "python" else pytest.mark.long) for kind in SERVICES]
)
def test_a_service_and_its_actor_are_replaced(binary: str, tmp_path: Path, kind: str) -> None:
    first, copy, second = (
        install(kind, tmp_path / name, answer) for name, answer in (("v1", 1), ("a-copy-of-v1", 1), ("v2", 2))
    )
    with (
        nodes(binary) as group,
        mobula.init(
            str((node := group.start("head", "up", f"--listen={loopback_host()}")).directory), namespace="search"
        ),
    ):
        other = (
            node if kind == "python" else group.start("other", *node.join_arguments(), f"--listen={loopback_host()}")
        )
        with running(first, node, 1) as old:
            assert ask(old) == 1
            with (
                running(copy, other, 1) as same,
                running(second, other, 1, warnings=1) as forgetful,
                running(second, node, 2) as new,
            ):
                assert [ask(same), ask(forgetful), ask(new), ask(old)] == [1, 1, 2, 1]
        listed = next(line for line in node.must("list", "actors").splitlines() if "model-1" in line)
        node.must("kill", listed.split()[0])
        shutil.rmtree(first.parent)
        eventually(lambda: mobula.list_named_actors() == ["model-2"])

        model = mobula.get_actor("model-2")
        shutil.rmtree(second.parent)
        os.kill(state.get_actor(model._actor_id.hex()).pid, 9)

        def answer() -> int:
            with contextlib.suppress(ActorUnavailableError):
                return mobula.get(model.Add.remote(0) if kind == "go" else model.answer.remote(), timeout=SECONDS)
            return 0

        if kind in RESTARTS_WITHOUT_FOLDER:
            assert eventually(answer) == 2
        else:
            with pytest.raises(ActorDiedError, match=f"does not have the directory {second.parent}"):
                eventually(answer)
            eventually(lambda: not mobula.list_named_actors())
            assert f"{second.parent} is missing" in str(state.get_actor(model._actor_id.hex()).death_cause)


CLASS = """
import dataclasses, os
HERE, LIMIT = os.path.dirname(__file__), 10
def helper(x): return x + LIMIT
def unused(): return "unused"
class Base:
    def inherited(self): return "base"
@dataclasses.dataclass
class Model(Base):
    pid: int = os.getpid()
    def answer(self, x=object()):
        class Inner: pass
        return helper(x) if x in {"a", "b", "c", "d"} else HERE
"""


def test_the_digest_of_a_class_depends_on_its_code_alone(tmp_path: Path) -> None:
    from mobula._calls.code_digest import differ

    same = [("", ""), ("import", "# A comment.\n\nimport"), ('"unused"', "1")]
    other = [("10", "11"), ("x + ", "x - "), ('"base"', '"b"'), ('"d"', '"e"'), (" in ", " not in ")]

    def digests(seed: int, edits: list[tuple[str, str]]) -> list[str]:
        (folder := tmp_path / str(seed)).mkdir()
        for i, edit in enumerate(edits):
            (folder / f"m{i}.py").write_text(CLASS.replace(*edit))
        program = (
            f"from mobula._calls.code_digest import *\nfor i in range({len(edits)}): "
            f"print(digests_of(__import__(f'm{{i}}').Model))"
        )
        return subprocess.check_output(
            [sys.executable, "-c", program], cwd=folder, env=environment(PYTHONHASHSEED=str(seed)), text=True
        ).splitlines()

    first = digests(1, same)[0]
    assert [differ(first, digest) for digest in digests(2, same + other)] == [False] * len(same) + [True] * len(other)
    assert not differ(first, "")
