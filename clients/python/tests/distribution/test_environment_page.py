"""The manual's example that installs a package works, with a local directory in place of PyPI."""

from pathlib import Path

import pytest
from support import manual
from support.wheels import wheel

pytestmark = [pytest.mark.long(ci=True), pytest.mark.usefixtures("binary")]

PAGE = manual.ROOT / "docs" / "python" / "environments.md"


def test_a_task_gets_the_package_that_it_asks_for(tmp_path: Path) -> None:
    (block,) = (block for block in manual.BLOCK.finditer(PAGE.read_text()) if block["mark"] == "tested")
    index = tmp_path / "index"
    index.mkdir()
    wheel(index, "humanize", "4.12.3", '__version__ = "4.12.3"\n')
    program = manual.Program(PAGE.name, {}, [(block["code"], block["output"])])
    manual.run(program, tmp_path, {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(index)})
