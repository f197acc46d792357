"""Workers wait for one import of torch. A small package of that name stands in for it, and records each import."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only"),
    pytest.mark.needs("zygote"),
]

PACKAGE = """
import os
PID, SETTING, DEVICES = os.getpid(), os.environ.get("SETTING"), os.environ.get("CUDA_VISIBLE_DEVICES")
with open("imports", "a") as log:
    log.write(__name__ + " ")
class Tensor: pass
"""

START = """
import os, sys, mobula
from support.eventually import eventually
def imports(name="torch"): return open("imports").read().split().count(name)
"""


@pytest.fixture
def home(tmp_path: Path, binary: str) -> Path:
    files = {
        "site-packages/torch/__init__.py": PACKAGE,
        "site-packages/torchaudio.py": "import torch" + PACKAGE,
        "model.py": "import torch\ndef pid(): return torch.PID",
        "lazy.py": "def load():\n    import torch\ndef other(): pass",
        "typed.py": "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    import torch",
        "sets_first.py": "import os\nos.environ['SETTING'] = 'module'\nimport torch",
        "sets_last.py": "import os, torch\nos.environ['SETTING'] = 'late'\nimport torchaudio",
        "settings.py": "import os\ndef apply(): os.environ.update(SETTING='applied')",
        "outer/__init__.py": "",
        "outer/first.py": "from . import second",
        "outer/second.py": "from torch import Tensor",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def run(home: Path, script: str, **variables: str) -> None:
    env = {name: value for name, value in os.environ.items() if name != "MOBULA_PRELOAD"}
    env.update(variables, PYTHONPATH=os.pathsep.join([str(home / "site-packages"), *sys.path]))
    done = subprocess.run(
        [sys.executable, "-c", START + script],
        cwd=home,
        env=env,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr


PREDICTIONS = {
    "def f(): import outer.first": "torch",
    "def f(): import model": "torch",
    "def f(): import torch.nn as nn": "torch",
    "async def f(): import torch": "torch",
    "def f():\n import torch\n yield": "torch",
    "def f(): from transformers import AutoModel": "torch torch._dynamo transformers",
    "def f(): import pandas": "",
    "def f(): import pandas, torch": "torch pandas",
    "def f(x):\n if x: import torch": "",
    "def f(x):\n if x: return\n import torch": "",
    "def f():\n try: import torch\n except ImportError: pass": "torch",
    "def g(): import torch\ndef f(): g()": "torch",
    "def g(): import torch\ndef f(x): return x and g()": "",
    "import functools\n@functools.cache\ndef g(): import torch\ndef f(): g()": "torch",
    "import lazy\ndef f(): lazy.load()": "torch",
    "import lazy\ndef f(): lazy.other()": "",
    "import torch\ndef f(x): return x.torch": "",
    "import torch\ndef f(): return torch": "torch",
    "import torch\ndef f(): return torch.optim": "torch torch._dynamo",
    "import torch\nweights = {'a': [torch.Tensor()]}\ndef f(): return weights": "torch",
    "from model import pid\ndef f(): pid()": "torch",
    "import torch\n@mobula.remote\ndef g(): return torch\ndef f(): g.remote()": "torch",
    "@mobula.remote\ndef g(): import torch\ndef f(): g.remote()": "",
    "def f(): import lightning": "torch",
    "import typed\ndef f(): return typed": "",
    "import torch\nclass f(torch.Tensor): pass": "torch",
    "class Base:\n def load(self): import torch\nclass f(Base): pass": "torch",
    "class Row:\n def convert(self): import torch\ndef f(): Row()": "",
    "import os\ndef f(): os.environ['A'], os.environ.get('B'), 'C' in os.environ; import torch": "torch",
    "import os\ndef f(): os.environ['MASTER_PORT'] = '1'; import torch": "torch",
    "import os\ndef f(): os.environ['A'] = '1'; import torch": "",
    "from os import environ as e\ndef f(): e['A'] = '1'; import torch": "",
    "import os, torch\ndef f(): os.environ['A'] = torch.x; import transformers": "torch",
    "def f(): import sys; sys.path.insert(0, 'vendor'); import torch": "",
    "def f(): import settings; settings.apply(); import torch": "",
    "def f(): import isaacgym, torch": "",
    "import sets_first, torch\ndef f(): return sets_first, torch": "",
    "import sets_last\ndef f(): return sets_last": "torch",
}


def test_the_packages_are_found_in_the_code(home: Path) -> None:
    script = f"""
from mobula._calls import reach, slow_imports
for source, wanted in {PREDICTIONS}.items():
    names = {{"__name__": "__main__", "mobula": mobula}}
    exec(source, names)
    before = set(sys.modules)
    found = slow_imports._predict(reach.Reach(names["f"], ()))
    assert found == tuple(wanted.split()), (source, found)
    assert set(sys.modules) == before, source
"""
    run(home, script)


def test_all_ways_to_use_a_package_share_one_import(home: Path) -> None:
    script = """
import torch, model
mobula.init(num_cpus=2)
once = mobula.remote(max_calls=1)
@once
def plain(): return "torch" in sys.modules
assert not mobula.get(plain.remote()) and imports() == 1

@mobula.remote
class Actor:
    def pid(self): return torch.PID
@once
def inside():
    import torchaudio
    return torchaudio.torch.PID
functions = [inside, once(lambda: model.pid()), once(lambda: torch.PID and mobula.get(inside.remote()))]
refs = [Actor.remote().pid.remote() for _ in range(4)] + [f.remote() for f in functions * 3]
refs.append(once(lambda tensor: sys.modules["torch"].PID).remote(torch.Tensor()))
assert len(set(mobula.get(refs))) == 1
assert (imports(), imports("torchaudio")) == (2, 1)
assert not mobula.get(plain.remote())
"""
    run(home, script)


@pytest.mark.long
def test_an_import_sees_the_same_settings_as_in_a_new_interpreter(home: Path) -> None:
    script = """
mobula.init(num_cpus=2, num_gpus=2)
def plain():
    import torch
    return torch.SETTING
def in_function():
    os.environ["SETTING"] = "function"
    return plain()
def in_module():
    import sets_first
    return plain()
cases = [(plain, {}), (in_function, {}), (in_module, {})]
cases += [(plain, {"env_vars": {"SETTING": "given"}}), (plain, {"worker_process_setup_hook": "settings.apply"})]
for start in ("fork", "spawn"):
    seen = mobula.get([mobula.remote(max_calls=1, runtime_env={**env, "config": {"start": start}})(f).remote()
        for f, env in cases])
    assert seen == [None, "function", "module", "given", "applied"], (start, seen)

@mobula.remote(num_gpus=0.5, num_cpus=0)
class Actor:
    def devices(self):
        import torch
        assert torch.PID == os.getppid() and [int(torch.DEVICES)] == mobula.get_gpu_ids()
        return torch.DEVICES, torch.PID
actors = [Actor.remote() for _ in range(4)]
assert len(set(mobula.get([actor.devices.remote() for actor in actors]))) == 2
"""
    run(home, script)


@pytest.mark.long
@pytest.mark.parametrize(("choice", "wanted"), [("torch", [True, True]), ("", [False, False])])
def test_the_variable_replaces_what_is_found_also_for_nested_calls(home: Path, choice: str, wanted: list[bool]) -> None:
    script = f"""
mobula.init(num_cpus=2)
@mobula.remote(max_calls=1)
def hidden(): return __import__("torch").PID != os.getpid()
@mobula.remote(max_calls=1)
def visible():
    import torch
    return torch.PID != os.getpid()
def both(): return mobula.get([hidden.remote(), visible.remote()])
assert both() == mobula.get(mobula.remote(both).remote()) == {wanted}
"""
    run(home, script, MOBULA_PRELOAD=choice)


@pytest.mark.long
def test_other_work_starts_while_workers_wait_for_an_import(home: Path) -> None:
    (home / "site-packages/torch/__init__.py").write_text(
        PACKAGE + "import time\nwhile not os.path.exists('go'): time.sleep(0.01)"
    )
    script = """
mobula.init(num_cpus=2)
@mobula.remote(num_cpus=0)
class Actor:
    def load(self): import torch
refs = [Actor.remote().load.remote() for _ in range(8)]
eventually(lambda: os.path.exists("imports"))
other = mobula.remote(max_calls=1)(lambda: None)
mobula.get([other.remote() for _ in range(6)], timeout=60)
open("go", "w").close()
mobula.get(refs)
assert imports() == 1
"""
    run(home, script)


@pytest.mark.long
def test_a_module_of_the_program_with_the_name_of_a_package_is_not_preloaded(home: Path) -> None:
    (home / "torchaudio.py").write_text("from os import getpid\nOWN = getpid()")
    script = """
@mobula.remote
def f():
    import torch, torchaudio
    assert (torch.PID, torchaudio.OWN) == (os.getppid(), os.getpid())
mobula.get(f.remote())
"""
    run(home, script)


def test_code_that_sets_a_variable_before_an_import_gets_no_other_packages(home: Path) -> None:
    cases = {
        "import os\ndef f(): os.environ['A'] = '1'; import pandas": True,
        "def f(): import settings; settings.apply(); import model": True,
        "import sets_first\ndef f(): return sets_first": True,
        "import sets_last\ndef f(): return sets_last": True,
        "def f(): import dotenv, pandas": True,
        "import os\ndef f(): os.environ['A'] = '1'; import json, lazy": False,
        "import os, torch\ndef f(): os.environ['A'] = torch.x; from torch.nn import Linear": False,
        "def f(): import pandas, torch": False,
    }
    script = f"""
from mobula._calls import slow_imports
for source, wanted in {cases}.items():
    names = {{"__name__": "__main__"}}
    exec(source, names)
    assert (slow_imports.NO_OTHERS in slow_imports.predict(names["f"])) == wanted, source
"""
    run(home, script)
