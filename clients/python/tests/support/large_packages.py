"""Runs a program beside small packages that stand in for the large ones, with the real NumPy and OpenMP."""

import os
import subprocess
import sys

PACKAGE = """
import concurrent.futures, ctypes, os, random, sys, threading, types
import numpy

for number in range(20):  # The driver takes this for a large package with compiled parts.
    part = sys.modules[f"{__name__}.part{number}"] = types.ModuleType("part")
    part.__file__ = "part.so"

SETTING = os.environ.get("SETTING")
openmp = ctypes.CDLL("libgomp.so.1")
reseeded, legacy_seeded, parent = random.Random(), numpy.random.RandomState(), numpy.random.default_rng()
reseeded.seed(1)
legacy_seeded.seed(1)
DRAWS = {
    "python": random.Random().random,
    "python_seeded": random.Random(1).random,
    "python_reseeded": reseeded.random,
    "numpy": numpy.random.default_rng().random,
    "numpy_seeded": numpy.random.default_rng(2**127 + 1).random,
    "numpy_legacy": numpy.random.RandomState().rand,
    "numpy_legacy_seeded": legacy_seeded.rand,
    "numpy_spawned": lambda: parent.spawn(1)[0].random(),
    "globals": lambda: random.random() + numpy.random.rand(),
}

def draw(name):
    return DRAWS[name]()

def threads(where):
    if where == "here":
        return openmp.omp_get_max_threads()
    if where == "pool":
        return concurrent.futures.ThreadPoolExecutor(1).submit(threads, "here").result()
    found = []
    look = lambda: found.append(threads("thread" if where == "nested" else "here"))
    thread = threading.Timer(0, look) if where == "timer" else threading.Thread(target=look)
    thread.start()
    thread.join()
    return found[0]
"""


def run(home, *arguments):
    site = home / "site-packages"
    site.mkdir()
    for name in ("large", "other", "torch"):
        (site / f"{name}.py").write_text(PACKAGE)
        (home / f"imports_{name}.py").write_text(f"import {name}")
    (home / "sets_it.py").write_text("import os\nos.environ['SETTING'] = 'module'\ndef hook(): pass")
    env = {name: value for name, value in os.environ.items() if name not in ("MOBULA_PRELOAD", "OMP_NUM_THREADS")}
    # A busy machine has no idle time for imports.
    env.update(PYTHONPATH=os.pathsep.join([str(site), str(home), *sys.path]), MOBULA_CHURN="1")
    done = subprocess.run(
        [sys.executable, *arguments], cwd=home, env=env, capture_output=True, text=True, timeout=840, check=False
    )
    assert done.returncode == 0, done.stderr
