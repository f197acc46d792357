"""A program that has no descriptor left is told so, and keeps its session."""

from __future__ import annotations

import subprocess
import sys

_PROGRAM = """
import os, resource
import mobula

soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (min(50, hard), hard))
mobula.init(num_cpus=1)
assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == min(hard, 65536)
make = mobula.remote(lambda n: bytes(n))
mobula.get(make.remote(10))
mobula.get(mobula.put(bytes(300_000)))  # imports what the store needs
resource.setrlimit(resource.RLIMIT_NOFILE, (64, hard))
files = []
try:
    while True:
        files.append(os.open(os.devnull, os.O_RDONLY))
except OSError:
    pass
try:
    mobula.get(make.remote(200_000))
except OSError as e:
    print("too many open files" in str(e))
for file in files:
    os.close(file)
print(mobula.get(mobula.put(2)), len(mobula.get(mobula.put(bytes(300_000)))))
"""


def test_a_program_without_descriptors_is_told_and_goes_on(binary: str) -> None:
    done = subprocess.run([sys.executable, "-c", _PROGRAM], capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout == "True\n2 300000\n", done.stdout + done.stderr
