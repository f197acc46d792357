"""Tests that the committed pages match the committed results, and that the check notices a difference."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from sample import ROOT

from . import pages
from .flags import parse
from .results import Cell, Result, save
from .suites import SUITES

CELLS = [
    Cell("t", "time", "Mobula", "s", [1, 9, 2]),
    Cell("t", "time", "Ray", "s", [8]),
    Cell("t", "rate", "Mobula", "/s", [1000]),
    Cell("t", "rate", "Ray", "/s", [4000]),
    Cell("t", "search", "Ray", "s"),
]
RESULT = Result(
    suite="one",
    commit="abc",
    date="2026-01-02",
    machine="small",
    versions={"ray": "2"},
    failures=["a step"],
    cells=CELLS,
)


def test_the_committed_pages_match_the_committed_results() -> None:
    assert pages.problems(ROOT) == []


def test_every_suite_has_a_page_that_the_index_lists() -> None:
    assert {path.stem for path in (ROOT / pages.RESULTS).glob("*.md")} == {"README", *SUITES}
    assert set(pages.recorded(ROOT)) == set(SUITES)
    index = (ROOT / pages.RESULTS / "README.md").read_text()
    assert [name for name in SUITES if f"({name}.md)" not in index] == []


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Returns a checkout with one suite, whose pages are up to date."""
    save(tmp_path / pages.RESULTS / "one.json", [RESULT])
    (tmp_path / "README.md").write_text("Before\n<!-- bench one t columns=Ray -->\n<!-- end bench -->\nAfter\n")
    (tmp_path / pages.RESULTS / "one.md").write_text(
        "<!-- bench one -->\n<!-- end bench -->\n<!-- bench one t peer=Ray -->\n<!-- end bench -->\n"
    )
    pages.write(tmp_path)
    assert pages.problems(tmp_path) == []
    return tmp_path


def test_a_page_shows_medians_losses_and_failures(root: Path) -> None:
    lines = (root / pages.RESULTS / "one.md").read_text().splitlines()
    assert "| time | 2 s (1 to 9) | 8 s | 4 |" in lines
    assert "| rate | 1,000/s | 4,000/s | **0.25** |" in lines
    assert "| search |  | none found |  |" in lines
    assert "**Failed:** a step." in lines
    assert {"Before", "| time | 8 s |", "After"} <= set((root / "README.md").read_text().splitlines())


def test_a_table_shows_the_chosen_cases_under_their_labels(root: Path) -> None:
    block = '<!-- bench one t columns=Ray cases="rate=The rate;time=The time" -->\n<!-- end bench -->\n'
    (root / "README.md").write_text(block)
    pages.write(root)
    rows = [line for line in (root / "README.md").read_text().splitlines() if line.startswith("| ")]
    assert rows == ["| Case | Ray |", "| The rate | 4,000/s |", "| The time | 8 s |"]


@pytest.mark.parametrize("page", ["README.md", "tests/bench/results/one.md"])
def test_an_edited_figure_is_reported(root: Path, page: str) -> None:
    (root / page).write_text((root / page).read_text().replace("8 s", "80 s"))
    (problem,) = pages.problems(root)
    assert problem.startswith(f"{page} differs")


def test_a_missing_description_and_hidden_samples_are_reported(root: Path) -> None:
    save(root / pages.RESULTS / "two.json", [replace(RESULT, suite="two", cells=CELLS[:1])])
    assert pages.problems(root) == [
        "two.md does not describe its run",
        "two.md does not show the column Mobula of the table t",
    ]


def test_each_page_names_its_own_machine(root: Path) -> None:
    results = root / pages.RESULTS
    save(results / "two.json", [replace(RESULT, suite="two", machine="large", cells=[])])
    (results / "two.md").write_text("<!-- bench two -->\n<!-- end bench -->\n")
    pages.write(root)
    assert pages.problems(root) == []
    assert "Machine: small." in (results / "one.md").read_text()
    assert "Machine: large." in (results / "two.md").read_text()


def test_an_unknown_format_is_refused(root: Path) -> None:
    save(root / pages.RESULTS / "one.json", [replace(RESULT, format=2)])
    with pytest.raises(ValueError, match="does not have format 1"):
        pages.problems(root)


@pytest.mark.parametrize("other", ["workloads", "--quick", "--json=results.json"])
def test_updating_the_pages_refuses_other_arguments(other: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert parse(["--pages"]).pages
    with pytest.raises(SystemExit):
        parse(["--pages", other])
    assert "--pages measures nothing" in capsys.readouterr().err


@pytest.mark.parametrize(
    "start",
    [
        "<!-- bench one -->\nThis text must survive.\n<!-- bench one t -->",
        "<!-- bench one t-->",
        "<!-- bench one t pear=Ray -->",
        "<!-- bench one t Ray -->",
        "<!-- bench one t cases=time -->",
        "<!-- bench one t peer=Ray peer=Dask -->",
        '<!-- bench one t columns="Ray -->',
    ],
)
def test_a_malformed_marker_is_refused(root: Path, start: str) -> None:
    text = f"{start}\n<!-- end bench -->\n"
    (root / "README.md").write_text(text)
    with pytest.raises(ValueError, match=r"README\.md: .*one"):
        pages.write(root)
    assert (root / "README.md").read_text() == text


@pytest.mark.parametrize(
    "marker", ["typo t", "one typo", "one t peer=typo", "one t columns=Ray;typo", "one t cases=typo=A"]
)
def test_an_unknown_name_in_a_marker_is_reported(root: Path, marker: str) -> None:
    save(root / pages.RESULTS / "one.json", [replace(RESULT, failures=[])])
    (root / "README.md").write_text(f"<!-- bench {marker} -->\n<!-- end bench -->\n")
    pages.write(root)
    (problem,) = pages.problems(root)
    assert marker in problem
