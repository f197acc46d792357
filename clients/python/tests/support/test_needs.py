"""The mark ``needs`` takes only known names, and a variation leaves out only the tests that need what it lacks."""

from pathlib import Path

import pytest

from support.test_selecting import _collect


def test_an_unknown_name_is_refused(tmp_path: Path) -> None:
    (tmp_path / "test_a.py").write_text("import pytest\n@pytest.mark.needs('zygot')\ndef test_1(): pass\n")
    done = _collect(tmp_path)
    assert done.returncode == pytest.ExitCode.INTERRUPTED and "the mark needs takes one of" in done.stdout


def test_a_variation_keeps_the_tests_that_need_something_else(tmp_path: Path) -> None:
    (tmp_path / "variation.py").write_text(
        "from support import needs\n"
        "def pytest_collection_modifyitems(config, items): needs.deselect(config, items, {'zygote'})\n"
    )
    tests = [f"@pytest.mark.needs('{name}')\ndef test_{name}(): pass\n" for name in ("zygote", "memfd")]
    (tmp_path / "test_a.py").write_text("".join(["import pytest\n", *tests]))
    words = _collect(tmp_path, "-p", "variation").stdout.split()
    assert [word for word in words if "::" in word] == ["test_a.py::test_memfd"]
