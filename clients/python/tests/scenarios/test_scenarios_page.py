"""The page of scenarios tells of tests that exist."""

from __future__ import annotations

from .report import GROUPS, PAGE, ROOT, scenarios


def test_each_scenario_has_one_test_and_is_on_the_page() -> None:
    rows = scenarios()
    page = PAGE.read_text()
    assert [row.id for row in rows] == sorted(
        f"{letter}{n + 1:02}" for letter, (_, count) in GROUPS.items() for n in range(count)
    )
    for row in rows:
        files = [ROOT / row.place] if row.place.endswith(".py") else (ROOT / row.place).glob("*_test.go")
        assert any(f" {row.name}(" in file.read_text() for file in files), f"{row.id}: there is no {row.test}"
        assert f"| {row.id} | {row.promise} |" in page and f"`{row.name}`" in page, f"{row.id}: run make scenarios"
