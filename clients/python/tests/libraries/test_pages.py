"""The libraries' examples in the manual, in the docstrings and in examples/libraries work."""

import pytest
from support import docstrings, manual

pytestmark = [pytest.mark.timeout(360), pytest.mark.usefixtures("binary")]

PROGRAMS = [program for page in manual.pages(of_libraries=True) for program in manual.programs(page)]
SOURCES = docstrings.sources(of_libraries=True)
EXAMPLES = sorted((manual.ROOT / "examples" / "libraries").glob("*.py"))


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.place)
def test_snippet_works(program, tmp_path):
    manual.run(program, tmp_path)


@pytest.mark.parametrize("name", SOURCES)
def test_docstrings_work(name, tmp_path):
    docstrings.run(SOURCES[name], tmp_path)


@pytest.mark.quick_cases("serve_composition.py", "simulator.py", "tune_grid.py", "tune_pbt.py")
@pytest.mark.parametrize("script", EXAMPLES, ids=lambda path: path.name)
def test_example_works(script, tmp_path):
    manual.run_script(script, tmp_path)
