"""Large packages that workers find loaded, and those that must not be."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from mobula._worker import preload

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only"),
    pytest.mark.needs("zygote"),
]

PACKAGES = {
    "good": "",
    "starts_a_thread": "import threading; threading.Thread(target=threading.Event().wait, daemon=True).start()",
    "handles_a_signal": "import signal; signal.signal(signal.SIGUSR1, print)",
    "keeps_a_file": "file = open('/dev/null')",
    "fails": "raise RuntimeError('not today')",
    "exits": "raise SystemExit(3)",
    "hangs": "import threading; threading.Event().wait()",
    "good_as_well": "",
}


def run(script: str, site: Path, names: str | None) -> subprocess.CompletedProcess[str]:
    """Runs a program with a node of its own and with packages installed in site.

    Its imports have the usual priority, because a busy machine may have no idle time for minutes.
    """
    env = {**os.environ, "PYTHONPATH": os.pathsep.join([str(site), *sys.path]), "MOBULA_CHURN": "1"}
    env.pop("MOBULA_PRELOAD", None)
    if names is not None:
        env["MOBULA_PRELOAD"] = names
    return subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=120, check=False, env=env
    )


@pytest.fixture
def site(tmp_path: Path) -> Path:
    directory = tmp_path / "site-packages"
    directory.mkdir()
    for name, text in PACKAGES.items():
        (directory / f"{name}.py").write_text(text)
    return directory


@pytest.mark.long
def test_a_package_that_leaves_more_than_modules_behind_or_fails_or_hangs_is_left_out(site: Path) -> None:
    script = f"""
import sys
from mobula._worker import preload
preload._SECONDS = 1.0
preload.load()
print(*(name for name in {list(PACKAGES)} if name in sys.modules))
"""
    done = run(script, site, ",".join([*PACKAGES, "missing"]))
    assert done.stdout == "good good_as_well\n", done.stderr
    for name in PACKAGES:
        assert (f"{name} was not preloaded" in done.stderr) == (not name.startswith("good")), done.stderr


@pytest.mark.parametrize(("churn", "wanted"), [("", ["SCHED_IDLE"]), ("1", [])])
def test_imports_use_idle_time_unless_workers_come_and_go(
    churn: str, wanted: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    policies: list[int] = []
    monkeypatch.setenv(preload.CHURN_VARIABLE, churn)
    monkeypatch.setattr(os, "sched_setscheduler", lambda _, policy, __: policies.append(policy))
    assert preload.idly(lambda: None)
    assert policies == [getattr(os, name) for name in wanted]


ACTORS = """
import mobula, sys, time
mobula.init(num_cpus=2)
@mobula.remote(num_cpus=0)
class Actor:
    def loaded(self, name): return name in sys.modules
    def threads(self):
        import threading
        return threading.active_count()
def loaded(name): return mobula.get(Actor.remote().loaded.remote(name))
"""


def test_new_workers_have_the_driver_s_numpy_loaded(site: Path) -> None:
    pytest.importorskip("numpy")
    done = run(
        f"import numpy\n{ACTORS}\nfrom support.eventually import eventually\neventually(lambda: loaded('numpy'))",
        site,
        None,
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.long
def test_new_workers_have_what_is_safe_and_not_what_starts_a_thread(site: Path) -> None:
    done = run(
        f"{ACTORS}\nfrom support.eventually import eventually\neventually(lambda: loaded('good'))\n"
        "assert not loaded('starts_a_thread')",
        site,
        "starts_a_thread,good",
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.long
def test_a_package_that_ends_the_process_at_import_harms_nobody(site: Path) -> None:
    (site / "dies.py").write_text("import os; open(__file__ + '.tried', 'w').close(); os._exit(1)")
    done = run(
        f"""{ACTORS}
import os
from support.eventually import eventually
assert not loaded("good")
def tried(): return not loaded("good") and os.path.exists({str(site / "dies.py.tried")!r})
eventually(tried)
assert not any(loaded("good") for _ in range(3))
""",
        site,
        "good,dies",
    )
    assert done.returncode == 0, done.stderr
