"""The session's lock is free after an interrupt at any point of a `with` statement."""

import dis
import subprocess
import sys
import types
from pathlib import Path

import pytest

import mobula

PROGRAM = """
import signal
from mobula._wire.locks import Lock

armed = False

def interrupt(*_):
    global armed
    if armed:
        armed = False
        raise KeyboardInterrupt

def use(lock):
    while True:
        with lock:
            assert lock.locked()

signal.signal(signal.SIGALRM, interrupt)
signal.setitimer(signal.ITIMER_REAL, 1e-4, 1e-4)
held = 0
for _ in range(2000):
    lock = Lock()
    try:
        armed = True
        use(lock)
    except KeyboardInterrupt:
        held += lock.locked()
signal.setitimer(signal.ITIMER_REAL, 0)
print(held)
"""


def test_an_interrupt_never_leaves_a_lock_held():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True, timeout=120) == "0\n"


def unprotected_loops(code):
    """Yields the lines with a jump back into a `with` or `try` block that the block's handler does not cover."""
    bytecode = dis.Bytecode(code)
    names = {instruction.offset: instruction.opname for instruction in bytecode}

    def protected(offset):
        entry = next((each for each in bytecode.exception_entries if each.start <= offset < each.end), None)
        return entry is not None and (names[entry.target] == "PUSH_EXC_INFO" or protected(entry.target))

    for instruction in bytecode:
        if (
            instruction.opname == "JUMP_BACKWARD"
            and protected(instruction.argval)
            and not protected(instruction.offset)
        ):
            yield instruction.positions.lineno
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from unprotected_loops(constant)


@pytest.mark.skipif(sys.version_info < (3, 13), reason="earlier versions check for signals after the jump")
def test_an_interrupt_in_a_loop_never_skips_the_end_of_a_block():
    package = Path(mobula.__file__).parent
    without_shared_state = {"opening.py", "transfers.py"}
    paths = [
        path
        for folder in ("_session", "_wire")
        for path in (package / folder).rglob("*.py")
        if path.name not in without_shared_state
    ]
    assert paths
    assert [
        f"{path}:{line}" for path in paths for line in unprotected_loops(compile(path.read_text(), path, "exec"))
    ] == []
