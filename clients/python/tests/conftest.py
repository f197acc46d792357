"""Fixtures for tests against a real node: one per module, of the binary that the package carries or that Go builds
here.
"""

from __future__ import annotations

import fcntl
import gc
import importlib.util
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

import pytest
from support import launcher, needs, nodes, tiers

if TYPE_CHECKING:
    from mobula.cluster_utils import Cluster

_TESTS = Path(__file__).parent
_ROOT = Path(__file__).resolve().parents[3]
_LONGEST = (
    "cluster/test_reclaiming", "crosslanguage/test_crosslanguage", "cluster/test_cluster_groups",
    "conformance/test_cluster", "cluster/test_cluster_sharing", "workers/test_runtime_env", "objects/test_spilling",
    "submissions/test_submissions", "submissions/test_submissions_recovery", "cluster/test_cluster_ownership_transfer",
    "calls/test_detached_values", "dropin/test_dropin",
)  # fmt: skip
_WARM = {"asyncio", "joblib", "mobula.util.collective", "mobula.util.state", "numpy"}
_WARM_IN_LIBRARIES = {
    "data": ("mobula.data", "pandas", "pyarrow.parquet"),
    "rl": ("gymnasium", "mobula.rl", "mobula.tune"),
    "serve": ("mobula.serve", "mobula.serve._requests"),
    "train": ("mobula.train", "mobula.tune"),
    "tune": ("mobula.tune",),
    "httpx": ("httpx",),
    "lightgbm": ("lightgbm",),
    "requests": ("requests",),
    "torch": ("torch", "torch._dynamo"),
    "xgboost": ("xgboost",),
}
"""The modules that the zygote imports for the tests in a library's folder, and for a test module that imports a
package.
"""

# A shell ignores it for what it starts in the background, and so would the programs that the tests interrupt.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    if launcher.is_needed(config):
        launcher.restart(config)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "short_lease: waits until a node's lease expires, so its nodes get a lease of five seconds"
    )
    config.addinivalue_line("markers", "quick_cases(*ids): the other cases of this parametrized test are long")
    needs.register(config)
    # With --dist loadfile, the replacement of a crashed process gets files that have finished, and then waits for ever.
    if getattr(config.option, "maxworkerrestart", "") is None:
        config.option.maxworkerrestart = "0"
    if importlib.util.find_spec("hypothesis"):  # The conformance suite also runs in an environment without it.
        _configure_hypothesis()


def _configure_hypothesis() -> None:
    from hypothesis import HealthCheck, settings
    from hypothesis.internal.conjecture import providers

    # The machine may be busy, so examples have no deadline. Every run draws the same examples, unless it has
    # --hypothesis-profile=random.
    settings.register_profile(
        "fixed", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True, database=None
    )
    settings.register_profile(
        "random", settings.get_profile("fixed"), derandomize=False, max_examples=2000, print_blob=True
    )
    settings.load_profile("fixed")
    # Hypothesis also draws constants from the source of all imported modules, and those depend on the tests that this
    # process has run before.
    assert hasattr(providers, "_get_local_constants")
    providers._get_local_constants = lambda: providers._local_constants


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Pauses the garbage collector, which would scan the imported modules again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Lets one process of a parallel run compile a test module, so that the other processes find its bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open() as source:
        fcntl.flock(source, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    made = yield
    if isinstance(made, list) and made:
        tiers.mark_other_cases(made)
        for case in made:
            tiers.check_options(case)
    return made


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the logs of the long-running nodes to the report of a failed test."""
    report = yield
    if report.failed and (logs := nodes.logs()):
        report.sections.append(("Logs of the nodes", logs))
    return report


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Puts the longest files first, so that no process of a parallel run is left alone with one of them at the end."""
    rank = {_TESTS / f"{name}.py": i for i, name in enumerate(_LONGEST)}
    items.sort(key=lambda item: rank.get(item.path, len(rank)))


@pytest.fixture(autouse=True, scope="module")
def _small_collections() -> None:
    """Hides what earlier modules have imported from the garbage collector.

    A full store and many tests ask for collections, which would scan it.
    """
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True, scope="module")
def _own_stubs() -> Iterator[None]:
    """Forgets the stubs that a module's tests have imported.

    Otherwise every later ``init`` in this process would submit tasks to check them.
    """
    yield
    if connect := sys.modules.get("mobula.stubs._connect"):
        connect.sources.clear()


def _set_lease(request: pytest.FixtureRequest) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MOBULA_LEASE", "5s" if request.node.get_closest_marker("short_lease") else "")
        yield


@pytest.fixture(autouse=True, scope="module")
def _lease_of_module(request: pytest.FixtureRequest) -> Iterator[None]:
    """Keeps the default lease, which outlasts a stall of a busy machine, unless the module has the mark short_lease."""
    yield from _set_lease(request)


@pytest.fixture(autouse=True)
def _lease_of_test(request: pytest.FixtureRequest) -> Iterator[None]:
    """Applies the mark of a single test.

    Members learn the lease from their head, so mark the module if its tests share a cluster.
    """
    yield from _set_lease(request)


@pytest.fixture(scope="session")
def binary(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The mobula binary: MOBULA_BINARY, or built from this checkout."""
    named = os.environ.get("MOBULA_BINARY")
    if named:
        return named
    go = shutil.which("go")
    if go is None:
        pytest.skip("there is no Go to build the node with: set MOBULA_BINARY")
    path = tmp_path_factory.mktemp("bin") / "mobula"
    subprocess.run([go, "build", "-o", str(path), "./cmd/mobula"], cwd=_ROOT, check=True)
    os.environ["MOBULA_BINARY"] = str(path)
    return str(path)


@pytest.fixture(autouse=True, scope="session")
def _alone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keeps tests away from the nodes and the temporary files of this machine, including those of tests in other
    processes.

    The temporary directory is not below pytest's own, where the paths of sockets would be too long.
    """
    for name in ("MOBULA_ADDRESS", "RAY_ADDRESS"):
        os.environ.pop(name, None)
    # Otherwise AWS's clients ask a metadata address for credentials and a region.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    os.environ["XDG_RUNTIME_DIR"] = "/nonexistent"
    os.environ["XDG_STATE_HOME"] = str(tmp_path_factory.mktemp("state"))
    with (
        tempfile.TemporaryDirectory(prefix="mt-", ignore_cleanup_errors=True) as directory,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setenv("TMPDIR", directory)
        patch.setattr(tempfile, "tempdir", directory)
        yield


@pytest.fixture(autouse=True, scope="module")
def _quick_workers(request: pytest.FixtureRequest) -> Iterator[None]:
    """Makes workers cheap to start, although each of them may import the test module.

    They get a substitute for pytest, and the zygote imports what the test module uses. Preloading is off for the jobs
    of this process, which has imported the packages of all test modules. It is also off for the programs that tests
    start, because most of them exit before it is finished. The programs of the libraries' tests and those from PyPI
    preload as usual.
    """
    with pytest.MonkeyPatch.context() as patch:
        if os.environ.get("CONFORMANCE_BACKEND", "mobula") == "mobula":
            from mobula._worker import preload

            patch.syspath_prepend(_TESTS / "in_workers")
            used = {value.__name__ for value in vars(request.module).values() if isinstance(value, ModuleType)}
            warm = used & _WARM
            variables = {}
            if "libraries" in request.path.relative_to(_TESTS).parts:
                warm.update(*(_WARM_IN_LIBRARIES.get(name, ()) for name in (request.path.parent.name, *used)))
                variables = preload._QUIET
                patch.setattr(preload, "used", lambda: "")
            elif request.path.name not in ("test_third_party.py", "test_llm_frameworks.py"):
                patch.setenv(preload.VARIABLE, "")
            patch.setattr(
                preload, "for_libraries", lambda: {**variables, preload.WARM_VARIABLE: ",".join(sorted(warm))}
            )
        yield


@pytest.fixture(scope="module")
def node(binary: str) -> Iterator[None]:
    """A node with four CPUs for the tests of a module."""
    import mobula

    mobula.init(num_cpus=4, resources={"token": 2}, namespace="tests")
    yield
    mobula.shutdown()


def _cluster(binary: str) -> Iterator[Cluster]:
    """A cluster without nodes. The first node that is added becomes the head, and all nodes are stopped afterwards."""
    from support.clusters import empty_cluster  # The conformance suite also runs on Ray, without Mobula.

    with empty_cluster() as made:
        yield made


cluster = pytest.fixture(_cluster, name="cluster")
module_cluster = pytest.fixture(_cluster, name="module_cluster", scope="module")
