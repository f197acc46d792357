"""What a driver's exit handler sees of the program's exit status."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

PROLOGUE = """
import atexit, sys, threading
from mobula._program import exit_status, init
exit_status.watch_main_module()
atexit.register(lambda: print(exit_status.current()))
"""
PROGRAMS = {
    "": 0,
    "sys.exit()": 0,
    "sys.exit(3)": 3,
    "sys.exit(256)": 0,
    "sys.exit(-1)": 255,
    "sys.exit('a message')": 1,
    "class A: leave = sys.exit\nA().leave(3)": 3,
    "import pickle\nassert b'mobula' not in pickle.dumps(sys.exit)\npickle.loads(pickle.dumps(sys.exit))(3)": 3,
    "try: sys.exit(3)\nfinally: sys.stderr.flush()": 3,
    "try: sys.exit(3)\nexcept SystemExit: sys.exit(0)": 0,
    "try: sys.exit(3)\nexcept SystemExit as e: kept = e": 0,
    "import asyncio\nasync def main(): sys.exit(3)\nasyncio.run(main())": 3,
    "t = threading.Thread(target=sys.exit, args=(3,)); t.start(); t.join(); raise SystemExit(0)": None,
    "raise SystemExit(3)": None,
}


@pytest.mark.quick_cases("-0", "sys.exit(3)-3", "raise SystemExit(3)-None")
@pytest.mark.parametrize(("program", "status"), PROGRAMS.items())
def test_the_status_is_right_or_unknown(program: str, status: int | None, tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROLOGUE + program)
    how = ["-m", "program"] if "finally" in program else ["program.py"]
    done = subprocess.run(
        [sys.executable, *how], cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.stdout == f"{status}\n", done.stderr
    assert status in (None, done.returncode)
