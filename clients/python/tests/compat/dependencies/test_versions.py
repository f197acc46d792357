"""The package works with the lowest and the newest version that it allows of each dependency.

Some of the lowest versions have no wheels for a Python after 3.11, and some of the newest have none for 3.11. So make
runs the tests with "newest" in their names on the current Python, and the others on 3.11.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from installed.environments import EXTRAS, MANIFEST, NEEDED_BY_PROGRAM, PYTEST, Environment, build_wheel, same_versions
from packaging.requirements import Requirement

pytestmark = pytest.mark.timeout(1200)
bounds = pytest.mark.parametrize("bound", ["lowest", "newest"])

CORE: list[str] = MANIFEST["project"]["dependencies"]
SUITE = ("objects/test_values.py", "calls/test_errors.py", "session/test_session.py", "conformance")


def at(bound: str, ranges: list[str]) -> list[str]:
    """Returns the requirements for one end of each range."""
    if bound == "newest":
        return ranges
    applying = [r for r in map(Requirement, ranges) if r.marker is None or r.marker.evaluate()]
    lowest = [f"{r.name}=={limit.version}" for r in applying for limit in r.specifier if limit.operator == ">="]
    assert len(lowest) == len(applying), f"each of {ranges} must declare its lowest version"
    return lowest


@bounds
def test_the_core(wheel: Path, tmp_path: Path, bound: str) -> None:
    used_by_tests = same_versions("hypothesis", "joblib", "numpy", "pandas", "psutil", "pyarrow")
    Environment(tmp_path, wheel, *at(bound, CORE), *PYTEST, *used_by_tests).run_tests(*SUITE)


def test_the_lowest_cloudpickle_on_the_newest_python(wheel: Path, tmp_path: Path) -> None:
    [lowest] = [requirement for requirement in at("lowest", CORE) if requirement.startswith("cloudpickle")]
    Environment(tmp_path, wheel, lowest).run_program("core")


@pytest.mark.parametrize("major", [4, 5, 6])
def test_the_last_release_of_each_earlier_protobuf(wheel: Path, tmp_path: Path, major: int) -> None:
    Environment(tmp_path, wheel, f"protobuf=={major}.*").run_program("core")


@bounds
@pytest.mark.parametrize("extra", EXTRAS)
def test_an_extra(wheel: Path, tmp_path: Path, extra: str, bound: str) -> None:
    requirements = [*at(bound, CORE + EXTRAS[extra]), *NEEDED_BY_PROGRAM.get(extra, ())]
    Environment(tmp_path, f"{wheel}[{extra}]", *requirements).run_program(extra)


@bounds
def test_the_build_backend(binary: str, tmp_path: Path, bound: str) -> None:
    build_wheel(tmp_path, binary, Environment(tmp_path, *at(bound, MANIFEST["build-system"]["requires"])).python)
