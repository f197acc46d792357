"""The libraries' examples in the manual, in the docstrings and in examples/libraries work.

Each library has a class, which the stage of its guides runs.
"""

import re

import pytest
from support import docstrings, manual

pytestmark = [pytest.mark.timeout(360), pytest.mark.usefixtures("binary")]

PROGRAMS = {program.place: program for page in manual.pages(of_libraries=True) for program in manual.programs(page)}
SOURCES = docstrings.sources(of_libraries=True)
EXAMPLES = {path.name: path for path in sorted((manual.ROOT / "examples" / "libraries").glob("*.py"))}
QUICK_EXAMPLES = {"serve_composition.py", "simulator.py", "tune_grid.py", "tune_pbt.py"}
CASES = {"place": PROGRAMS, "source": SOURCES, "example": EXAMPLES}


def pytest_generate_tests(metafunc):
    for argument in CASES.keys() & metafunc.fixturenames:
        names = [name for name in CASES[argument] if re.search(metafunc.cls.NAMES, name)]
        long = EXAMPLES.keys() - QUICK_EXAMPLES
        metafunc.parametrize(argument, [pytest.param(n, marks=pytest.mark.long if n in long else ()) for n in names])


class Examples:
    NAMES: str
    """This expression matches the library's pages, source files and examples."""

    def test_snippet_works(self, place, tmp_path):
        manual.run(PROGRAMS[place], tmp_path)

    def test_docstrings_work(self, source, tmp_path):
        docstrings.run(SOURCES[source], tmp_path)

    def test_example_works(self, example, tmp_path):
        manual.run_script(EXAMPLES[example], tmp_path)


class TestData(Examples):
    NAMES = r"(^|^(libraries|reference)/)(data|buckets)"


class TestServe(Examples):
    NAMES = r"(^|^(libraries|reference|start)/)serve"


class TestTune(Examples):
    NAMES = r"(^|^(libraries|reference)/)(tune|air|bridge)"


class TestTrain(Examples):
    NAMES = r"(^|^(libraries|reference)/)train"


class TestRL(Examples):
    NAMES = r"(^|^(libraries|reference)/)(rl|policy_serving|simulator)"


def test_each_example_belongs_to_one_library():
    for name in [*PROGRAMS, *SOURCES, *EXAMPLES]:
        assert sum(bool(re.search(library.NAMES, name)) for library in Examples.__subclasses__()) == 1, name
