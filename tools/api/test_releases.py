"""Each release in tools/make/releases.txt has what later versions are checked against."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
LINES = (ROOT / "tools/make/releases.txt").read_text().splitlines()
VERSIONS = [line.split()[0] for line in LINES if not line.startswith("#")]


def numbers(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]


def test_the_releases_are_in_order() -> None:
    assert sorted(set(VERSIONS), key=numbers) == VERSIONS


def test_the_records_are_those_of_the_releases() -> None:
    # The current version gets its record before its commit is known.
    current = re.findall(r'^const Release = "(.*)"', (ROOT / "internal/version/version.go").read_text(), re.MULTILINE)
    records = {folder.name for folder in (ROOT / "tools/api/records").iterdir()}
    assert set(VERSIONS) <= records <= {*VERSIONS, *current}


@pytest.mark.parametrize("version", VERSIONS[VERSIONS.index("0.2.0") :])
@pytest.mark.parametrize("suffix", ["zip", "backup"])
def test_a_release_has_stored_samples_of_a_node(version: str, suffix: str) -> None:
    assert (ROOT / f"controlplane/replica/testdata/{version}.{suffix}").is_file()
