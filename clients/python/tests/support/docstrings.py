"""Runs the examples in the docstrings of a source file with doctest.

The examples of one file share a process, and so a session. Each docstring starts without any names.
The file is parsed and not imported, because doctest's own search misses objects that name a public module as theirs.
"""

import ast
import doctest
import shutil
import sys
from pathlib import Path

LIBRARIES = ("air", "data", "rl", "serve", "train", "tune")


def sources(*, of_libraries):
    """Returns the files with examples in the libraries, or else in the core, by their paths in the package."""
    package = Path(__file__).resolve().parents[2] / "src" / "mobula"
    files = {path.relative_to(package).as_posix(): path for path in sorted(package.rglob("*.py"))}
    return {
        name: path
        for name, path in files.items()
        if (name.partition("/")[0] in LIBRARIES) == of_libraries and "    >>> " in path.read_text()
    }


def run(source, directory):
    """Runs the examples of a file in a new process, in an empty directory."""
    from support.manual import run_script

    # Beside this file, other modules of the tests would hide modules of the same name.
    run_script(Path(shutil.copy(__file__, directory)), directory, str(source))


def main(source):
    runner = doctest.DocTestRunner(verbose=False, optionflags=doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE)
    for node in ast.walk(ast.parse(source.read_text())):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            name = getattr(node, "name", source.stem)
            line = node.body[0].lineno - 1 if node.body else 0
            text = ast.get_docstring(node) or ""
            runner.run(doctest.DocTestParser().get_doctest(text, {"__name__": "__main__"}, name, str(source), line))
    assert runner.tries, "no example has run"
    return 1 if runner.failures else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
