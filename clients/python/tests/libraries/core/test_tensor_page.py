"""The example on the manual's page about objects that needs torch works."""

from pathlib import Path

import pytest
from support import manual

pytestmark = [pytest.mark.timeout(360), pytest.mark.usefixtures("binary")]

PAGE = manual.ROOT / "docs" / "python" / "objects.md"


def test_a_write_to_a_received_tensor_leaves_the_object_unchanged(tmp_path: Path) -> None:
    (block,) = (block for block in manual.BLOCK.finditer(PAGE.read_text()) if block["mark"] == "tested")
    manual.run(manual.Program(PAGE.name, {}, [(block["code"], block["output"])]), tmp_path)
