"""What the conformance suite runs on.

Every test here imports ``ray`` and nothing of Mobula. By default that is Mobula, through its drop-in; with
CONFORMANCE_BACKEND=ray it is the installed Ray, on which every promise was seen to hold first:

    CONFORMANCE_BACKEND=ray python -m pytest -c /dev/null clients/python/tests/conformance

(an environment with ``ray[default]==2.60.0``, numpy, hypothesis and pytest; the two suites must not run at the same
time). Where Mobula differs on purpose the test says so: ``mobula_only`` holds what is better here, ``ray_only`` what is
missing, each with its reason.
"""

from __future__ import annotations

import importlib
import os
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

BACKEND = os.environ.get("CONFORMANCE_BACKEND", "mobula")
_PROGRAM_TIMEOUT_S = 180


def pytest_configure(config: pytest.Config) -> None:
    """Makes ``import ray`` mean the chosen backend before the test modules are imported."""
    config.addinivalue_line("markers", "mobula_only(reason): holds on Mobula, and differs from Ray on purpose")
    config.addinivalue_line("markers", "ray_only(reason): holds on Ray, and is not there in Mobula")
    config.addinivalue_line("markers", "short_lease: waits until a node's lease expires; it has no effect on Ray")
    config.addinivalue_line("markers", "long: is left out of Mobula's quick run; it has no effect on Ray")
    config.addinivalue_line(
        "markers", "quick_cases(*ids): the other cases are left out of Mobula's quick run; it has no effect on Ray"
    )


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skips what is only for the other backend."""
    other = "ray_only" if BACKEND == "mobula" else "mobula_only"
    for item in items:
        marker = item.get_closest_marker(other)
        if marker is not None:
            item.add_marker(pytest.mark.skip(reason=f"{other}: {marker.args[0]}"))


if BACKEND == "mobula":
    importlib.import_module("mobula.ray._hook").install()
else:  # read when it is imported: its node is at 127.0.0.1, and asks no other host for the way
    os.environ.update(RAY_USAGE_STATS_ENABLED="0", RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER="0")


@pytest.fixture(autouse=True, scope="package")
def _backend(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """The environment of the backend: workers resolve ``ray`` as this process does."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("MOBULA_ADDRESS", "RAY_ADDRESS"):
            patch.delenv(name, raising=False)
        if BACKEND == "mobula":
            request.getfixturevalue("binary")
            patch.setenv("MOBULA_RAY", "1")
        else:
            patch.setenv("PYTHONPATH", str(Path(__file__).resolve().parents[1]))
            patch.setenv("RAY_ADDRESS", "local")  # whatever else runs on this machine
            patch.setenv("RAY_ACCEL_ENV_VAR_OVERRIDE_ON_ZERO", "0")
            # Without this file every start asks the metadata addresses of three clouds where it runs, usage statistics
            # or not.
            home = tmp_path_factory.mktemp("home")
            (home / "ray_bootstrap_config.yaml").write_text("{}")
            patch.setenv("HOME", str(home))
        yield


@pytest.fixture(scope="module")
def cluster(_backend: None) -> Iterator[None]:
    """One node with four CPUs for all tests of a module."""
    import ray

    ray.init(num_cpus=4, resources={"token": 2}, namespace="conformance", include_dashboard=False, log_to_driver=False)
    yield
    ray.shutdown()


@pytest.fixture(scope="module")
def nodes(_backend: None) -> Iterator[Any]:
    """Three nodes for all tests of a module: each has a CPU and a resource of its name,
    ``head``, ``left`` or ``right``.
    """
    import ray
    from ray.cluster_utils import Cluster

    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 1, "resources": {"head": 1}})
    cluster.add_node(num_cpus=1, resources={"left": 1}, labels={"disk": "slow"})
    cluster.add_node(num_cpus=1, resources={"right": 1}, labels={"disk": "fast"})
    cluster.wait_for_nodes()
    ray.init(address=cluster.address, log_to_driver=False, namespace="cluster")
    yield cluster
    ray.shutdown()
    cluster.shutdown()


@pytest.fixture(scope="module")
def identity() -> Any:
    """A remote function that returns its argument."""
    import ray

    @ray.remote
    def identity(x):  # type: ignore[no-untyped-def]
        return x

    return identity


@pytest.fixture
def signal() -> Callable[[], object]:
    """Makes actors on which tasks can wait until a test lets them go on."""
    import ray

    @ray.remote(num_cpus=0)
    class Signal:
        def __init__(self) -> None:
            import asyncio

            self.sent = asyncio.Event()
            self.waiting = 0

        async def send(self) -> None:
            self.sent.set()

        async def wait(self) -> None:
            self.waiting += 1
            await self.sent.wait()

        async def waiters(self) -> int:
            return self.waiting

    return lambda: Signal.remote()


@pytest.fixture
def program(tmp_path: Path) -> Callable[..., subprocess.CompletedProcess[str]]:
    """Runs the text of a program as a script of its own, on the chosen backend, without checking its exit code.

    SHOWN_S tells it for how many seconds it has to stay until all that its workers have printed is shown.
    """

    def run(text: str, *args: str, **environment: str) -> subprocess.CompletedProcess[str]:
        script = tmp_path / "program.py"
        script.write_text(textwrap.dedent(text))
        runner = ["-m", "mobula.ray"] if BACKEND == "mobula" else []
        env = {**os.environ, "PYTHONUNBUFFERED": "1", "SHOWN_S": "0" if BACKEND == "mobula" else "7", **environment}
        if BACKEND == "mobula":
            tested = Path(sys.modules["mobula"].__path__[0]).parent  # the sources, or an installed wheel
            env["PYTHONPATH"] = os.pathsep.join(p for p in (str(tested), env.get("PYTHONPATH")) if p)
        return subprocess.run(
            [sys.executable, *runner, str(script), *args],
            capture_output=True,
            text=True,
            timeout=_PROGRAM_TIMEOUT_S,
            env=env,
            check=False,
        )

    return run
