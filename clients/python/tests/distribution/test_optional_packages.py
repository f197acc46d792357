"""The core works without the optional packages, and a library's error names the packages that it lacks."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from mobula import _extras

PROJECT = Path(__file__).parents[2]


def without(package: str, program: str, **variables: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", f"import sys; sys.modules[{package!r}] = None\n{program}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, env=os.environ | variables)


@pytest.mark.parametrize("change", ["copyreg.pickle(type('Point', (), {}), repr)", "sys.modules['pyarrow.lib'] = sys"])
def test_pickling_needs_no_pyarrow(change: str) -> None:
    done = without(
        "pyarrow", f"import copyreg; from mobula._values.pickling import dumps; dumps(1); {change}; dumps(2)"
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("extra", _extras.PACKAGES)
def test_errors_list_the_packages_that_the_extra_declares(extra: str) -> None:
    declared = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]["optional-dependencies"][extra]
    assert _extras.PACKAGES[extra].split() == [text.partition(">=")[0] for text in declared]


@pytest.mark.quick_cases("gymnasium-from mobula.rl import MultiAgentEnv-gymnasium")
@pytest.mark.parametrize(
    ("module", "program", "package"),
    [
        ("pyarrow", "from mobula.data._lazy import pa; pa.table", "pyarrow"),
        ("pyarrow", "from mobula import data; data.read_text('.')", "pyarrow"),
        ("pyarrow", "from mobula import data; data.read_new_files('.', data.read_text)", "pyarrow"),
        ("gymnasium", "from mobula.rl import MultiAgentEnv", "gymnasium"),
        ("starlette", "import mobula.serve._requests", "starlette"),
        ("opentelemetry", "from mobula._calls.tracing import open_tracer; open_tracer('driver')", "opentelemetry-sdk"),
    ],
)
def test_an_error_says_which_package_to_install(module: str, program: str, package: str) -> None:
    message = without(module, program, OTEL_TRACES_EXPORTER="otlp").stderr.splitlines()[-1]
    assert package in message.partition("pip install ")[2].split()


@pytest.mark.parametrize("program", ["import ray", "import mobula_ray; mobula_ray.run_ray()"])
def test_mobula_ray_needs_mobula_of_its_own_version(program: str) -> None:
    path = str(PROJECT.parent / "python-ray" / "src")
    assert "in a clone" in without("mobula", program, PYTHONPATH=path).stderr
    other = f"from mobula import _version; _version.__version__ = '0.0.1'; {program}"
    assert "this environment has version 0.0.1" in without("numpy", other, PYTHONPATH=path).stderr
