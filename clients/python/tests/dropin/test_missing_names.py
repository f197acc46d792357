"""A name that Ray has and Mobula lacks can be imported, and fails at its use."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

PRELUDE = """
import contextlib, importlib, importlib.util, ray

def error_of(action, kind=NotImplementedError):
    try:
        action()
    except kind as error:
        return str(error)
    raise SystemExit(f"line {action.__code__.co_firstlineno} has not raised")
"""


def run(tmp_path: Path, program: str, **modules: str) -> None:
    for name, source in {"program": PRELUDE + program, **modules}.items():
        (tmp_path / f"{name}.py").write_text(source)
    command = [sys.executable, "-m", "mobula.ray", str(tmp_path / "program.py")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr


DECLARATIONS = """
import abc, dataclasses, typing
import ray
import ray.autoscaler._private.commands
import ray.dashboard.head as head
from ray import client_builder
from ray._common import signature
from ray._private.auto_init_hook import wrap_auto_init
from ray._private.ray_constants import DEFAULT_DASHBOARD_PORT, env_bool
from ray._private.runtime_env.packaging import Protocol
from ray._private.worker import T0, Worker as Unused
from ray.autoscaler.node_provider import NodeProvider
from ray.autoscaler.sdk.sdk import create_or_update_cluster
from ray.autoscaler.node_launch_exception import NodeLaunchException
from ray.util import connect
from ray.util.queue import _QueueActor

class Provider(NodeProvider, abc.ABC, typing.Generic[T0]):
    default = Protocol.GCS

class Head(head.DashboardHead):
    pass

@dataclasses.dataclass
class Settings:
    one: NodeProvider | None = None
    many: typing.Optional[list[ray.client_builder.ClientContext]] = None

@wrap_auto_init
def decorated(host=DEFAULT_DASHBOARD_PORT) -> ray.ClientBuilder:
    return 1

@ray._private.auto_init_hook.wrap_auto_init(option=1)
class Decorated:
    pass
"""


def test_a_name_that_is_only_declared_imports_and_fails_at_its_use(tmp_path: Path) -> None:
    program = """
import declarations as d
assert d.env_bool("UNSET", True) is True and d.Settings().one is None
for action, name in [
    (lambda: d.Provider(), "ray.autoscaler.node_provider.NodeProvider"),
    (lambda: d.Head(), "ray.dashboard.head.DashboardHead"),
    (lambda: d.decorated(), "wrap_auto_init"),
    (lambda: d.Decorated(), "wrap_auto_init"),
    (lambda: d.wrap_auto_init(lambda: 1), "wrap_auto_init"),
    (lambda: d.connect("address"), "ray.util.connect"),
    (lambda: isinstance(1, d.NodeProvider), "NodeProvider"),
    (lambda: d.Provider.default == 1, "Protocol.GCS"),
    (lambda: f"{d.DEFAULT_DASHBOARD_PORT}", "DEFAULT_DASHBOARD_PORT"),
    (lambda: {}.get(d.DEFAULT_DASHBOARD_PORT), "DEFAULT_DASHBOARD_PORT"),
    (lambda: 1 if d.DEFAULT_DASHBOARD_PORT else 0, "DEFAULT_DASHBOARD_PORT"),
]:
    said = error_of(action)
    assert name in said and "MOBULA_RAY=0" in said, said
for action in (lambda: d.head.DashboardHead, lambda: d.Protocol.GCS, lambda: ray.util.connect):
    assert "MOBULA_RAY=0" in error_of(action, AttributeError)
try:
    try:
        raise KeyError
    except d.NodeLaunchException:
        raise SystemExit("caught")
except KeyError:
    pass
"""
    run(tmp_path, program, declarations=DECLARATIONS)


def test_a_program_that_tests_for_a_name_does_not_find_it(tmp_path: Path) -> None:
    program = """
found = []
try:
    import ray.dashboard.head
    found.append("module")
except ImportError:
    pass
try:
    from ray.util import connect
    found.append("name")
except Exception:
    pass
try:
    ray.util.connect
    found.append("attribute")
except AttributeError:
    pass
with contextlib.suppress(ImportError):
    from ray import client_builder
    found.append("suppress")
try:
    import backend
    found.append("through a module")
except ImportError:
    pass

def load():
    return importlib.import_module("ray.dashboard.head")

try:
    load()
    found.append("through a function")
except ModuleNotFoundError:
    pass
assert not found, found
assert importlib.util.find_spec("ray.dashboard.head") is None

from ray.util import connect  # Another package's import does not change the answer.
assert not hasattr(ray.util, "connect") and getattr(ray.util, "connect", None) is None
assert not hasattr(connect, "anything")
"""
    run(tmp_path, program, backend="from ray.util import connect")


def test_a_test_for_a_name_counts_however_its_handler_is_written(tmp_path: Path) -> None:
    program = """
import builtins, types, unittest
ERRORS = (ImportError, OSError)

class Unavailable(LookupError):
    pass

def load():
    from ray.util import connect
    raise SystemExit("found")

def replace(error):
    try:
        load()
    except ImportError:
        raise error("absent")

try:
    load()
except ERRORS:
    pass
try:
    load()
except builtins.ImportError:
    pass
try:
    load()
except* ImportError:
    pass
try:
    replace(Unavailable)
except LookupError:
    pass
exec("try: load()\\nexcept ImportError: pass")

lazy = types.ModuleType("lazy")
lazy.__getattr__ = lambda name: replace(AttributeError)
assert not hasattr(lazy, "feature")
assert unittest.FunctionTestCase(lambda: replace(unittest.SkipTest)).run().skipped
"""
    run(tmp_path, program)


def test_reading_a_programs_source_repeats_no_warning_of_the_compiler(tmp_path: Path) -> None:
    program = r"""
import warnings
pattern = "\d"
with warnings.catch_warnings(record=True, action="always") as given:
    with contextlib.suppress(ImportError):
        from ray.util import connect
assert not given, given[0]
"""
    run(tmp_path, program)


def test_a_handler_that_only_reports_a_failure_is_no_test(tmp_path: Path) -> None:
    program = """
try:
    from ray.util import connect
except ImportError as error:
    raise SystemExit("install Ray") from error

import asyncio, concurrent.futures, sys

def main():
    from ray.util import connect

async def later():
    main()

try:
    main()
except Exception as error:
    print(error)
    sys.exit(1)
with open(__file__):
    asyncio.run(later())
with concurrent.futures.ThreadPoolExecutor() as threads:
    threads.submit(main).result()
"""
    run(tmp_path, program)


@pytest.mark.parametrize(
    "runner", [("pytest", "-q", "suite/test_it.py"), ("suite.test_it",), ("unittest", "suite.test_it")]
)
def test_the_handlers_of_what_runs_a_program_are_no_test(tmp_path: Path, runner: tuple[str, ...]) -> None:
    (tmp_path / "suite").mkdir()
    (tmp_path / "suite/__init__.py").write_text("from ray.util import connect")
    (tmp_path / "suite/test_it.py").write_text(
        "import unittest\nclass It(unittest.TestCase):\n    def test(self):\n        from ray.util import connect"
    )
    command = [sys.executable, "-m", "mobula.ray", "-m", *runner]
    variables = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr


FALLBACKS = """
import asyncio, concurrent.futures, sys

def load():
    from ray.util import connect
    raise SystemExit(f"the fallback around line {sys._getframe(1).f_lineno} was not taken")

async def later():
    load()

@contextlib.contextmanager
def optional():
    try:
        yield
    except ImportError:
        pass

class Deferred:
    def __enter__(self):
        pass

    def __exit__(self, *error):
        return True

try:
    load()
except Exception:
    pass
try:
    importlib.import_module("backend")
except:
    pass
try:
    asyncio.run(later())
except Exception:
    pass
with contextlib.suppress(Exception):
    load()
with optional():
    load()
with Deferred():
    from ray.util import connect
assert "connect" not in globals()
exec("try: load()\\nexcept Exception: pass")

def use():
    from ray.util import connect
    connect("address")

try:
    concurrent.futures.ThreadPoolExecutor().submit(use).result()
except ModuleNotFoundError:
    pass
try:
    from ray._private.accelerators import NvidiaGPUAcceleratorManager
    raise SystemExit("a partial substitute was found")
except ImportError:
    pass
try:
    from ray._private.log_monitor import LogMonitor
    raise SystemExit("a placeholder was found")
except ImportError:
    pass
try:
    load()
except ImportError:
    sys.exit(0)
"""


def test_a_program_takes_its_fallback_wherever_its_handler_is(tmp_path: Path) -> None:
    run(tmp_path, FALLBACKS, backend="import __main__\n__main__.load()")


@pytest.mark.long
def test_a_handler_counts_beyond_the_frames_of_mobula_and_in_the_caller_of_a_task(binary: str, tmp_path: Path) -> None:
    program = """
class Loading:
    def __reduce__(self):
        return exec, ("from ray.util import connect", {})

@ray.remote
def use():
    from ray.util import connect
    connect("address")

ray.init(num_cpus=1)
error_of(lambda: ray.get(ray.put(Loading())), Exception)
error_of(lambda: ray.get(use.remote()), ImportError)
"""
    run(tmp_path, program)


@pytest.mark.parametrize(
    "statement",
    [
        "import ray.util.nothing",
        "from ray.util import nothing",
        "from ray.dashboard.head import Nothing",
        "ray.nothing",
    ],
)
def test_a_name_that_ray_lacks_too_fails_at_once(statement: str) -> None:
    command = [sys.executable, "-m", "mobula.ray", "-c", f"import ray; {statement}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "othing" in done.stderr.splitlines()[-1]


def test_a_name_of_a_library_points_to_rays_own_libraries(tmp_path: Path) -> None:
    program = """
from ray.tune.experimental.output import AirVerbosity
assert "--libraries=ray" in error_of(lambda: AirVerbosity(1))
"""
    run(tmp_path, program)


def test_a_deep_path_gives_the_object_that_mobula_has_at_the_public_path(tmp_path: Path) -> None:
    program = """
from ray.tune.stopper.timeout import TimeoutStopper
assert TimeoutStopper is ray.tune.stopper.TimeoutStopper and isinstance(TimeoutStopper, type)
"""
    run(tmp_path, program)


@pytest.mark.long
def test_a_worker_imports_and_unpickles_the_same_names(binary: str, tmp_path: Path) -> None:
    program = """
import declarations
import ray.dashboard.head as head
from ray.util import connect

@ray.remote
def use():
    return head.__name__, declarations.Settings().one, error_of(lambda: connect())

ray.init(num_cpus=1)
module, default, said = ray.get(use.remote())
assert (module, default) == ("ray.dashboard.head", None) and "ray.util.connect" in said
"""
    run(tmp_path, program, declarations=DECLARATIONS)


@pytest.mark.parametrize("lookup", ["hasattr(ray, 'no_such_name')", "hasattr(ray, 'client_builder')"])
def test_a_failed_lookup_does_not_keep_the_variables_of_its_caller(tmp_path: Path, lookup: str) -> None:
    program = f"""
import gc, weakref

def look_up():
    handle = set()
    assert not {lookup}
    return weakref.ref(handle)

gc.disable()
assert look_up()() is None
"""
    run(tmp_path, program)
