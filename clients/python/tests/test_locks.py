"""The session's lock is free after an interrupt at any point of a `with` statement."""

import subprocess
import sys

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
