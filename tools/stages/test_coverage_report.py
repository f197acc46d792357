"""The report of `make coverage`."""

import subprocess
import sys
from pathlib import Path

import pytest
from project import ROOT, write

GO = """mode: set
MODULE/agent/a.go:3.10,5.2 2 0
MODULE/agent/a.go:3.10,5.2 2 1
MODULE/agent/a.go:7.1,7.9 1 0
MODULE/agent/a.go:7.11,9.2 1 0
MODULE/agent/a.go:12.1,12.9 4 0
MODULE/internal/id/id.go:1.1,2.2 2 1
MODULE/gen/v1/a.pb.go:1.1,2.2 9 0
MODULE/tests/framework/wait/wait.go:1.1,2.2 9 0
MODULE/nodemanager/nodetest/node.go:1.1,2.2 9 0
example.com/app/main.go:1.1,2.2 9 0
""".replace("MODULE", "github.com/mobula-dev/mobula")
LCOV = "SF:src/a.ts\nDA:1,3\nDA:2,0\nDA:3,0\nDA:4,1\nend_of_record\nSF:src/gen/a_pb.ts\nDA:1,0\nend_of_record\n"


def report(language):
    command = [sys.executable, ROOT / "tools/coverage/report.py", ".", language]
    subprocess.run(command, check=True)
    return [" ".join(line.split()) for line in Path(f"{language}.txt").read_text().splitlines()[1:] if line]


def test_the_report_merges_programs_and_leaves_out_tests_and_generated_code():
    write({"go.out": GO})
    assert report("go") == [
        "40.0 % 6 not run in all",
        "The least covered packages:",
        "25.0 % 6 not run agent",
        "100.0 % 0 not run internal/id",
        "The lines that no test has run:",
        "agent/a.go: 7-9, 12",
    ]


def test_the_report_says_that_tests_have_failed():
    write({"typescript.lcov": LCOV, "data/typescript.failed": ""})
    lines = report("typescript")
    assert lines[0] == "50.0 % 2 not run in all" and lines[1].startswith("Some tests failed")
    assert lines[-1] == "clients/typescript/src/a.ts: 2-3"


def test_an_empty_profile_is_an_error():
    write({"go.out": "mode: set\n"})
    with pytest.raises(subprocess.CalledProcessError):
        report("go")
