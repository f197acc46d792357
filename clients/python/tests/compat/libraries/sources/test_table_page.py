"""The examples of the manual that need the libraries of table formats work."""

from pathlib import Path

import pytest
from support import manual

pytestmark = pytest.mark.usefixtures("binary")


def marked_programs(page):
    """Returns the programs whose blocks name this test."""
    found = []
    for block in manual.BLOCK.finditer(page.read_text()):
        if block["mark"] == "tested":
            assert manual.ROOT / block["name"] == Path(__file__).resolve()
            if block["code"].startswith(("import ", "from ")):
                found.append(manual.Program(f"{page.name}-{len(found)}", {}, []))
            found[-1].blocks.append((block["code"], block["output"]))
    assert found, f"{page} has no block for this test"
    return found


PAGES = [manual.ROOT / "docs/libraries" / name for name in ["data-tables.md", "data-stream-sinks.md"]]


@pytest.mark.parametrize(
    "program", [program for page in PAGES for program in marked_programs(page)], ids=lambda program: program.place
)
def test_example_works(program, tmp_path):
    manual.run(program, tmp_path)
