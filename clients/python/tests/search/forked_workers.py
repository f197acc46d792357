"""Runs random functions in forked workers and in fresh interpreters, and fails if they observe something different.

The arguments are the first seed and the number of seeds. The packages are those that support/large_packages.py
installs.
"""

import importlib
import json
import os
import random
import subprocess
import sys

from support.eventually import eventually

import mobula

PACKAGES = ("large", "other", "torch")
DRAWS = (
    "python",
    "python_seeded",
    "python_reseeded",
    "numpy",
    "numpy_seeded",
    "numpy_legacy",
    "numpy_legacy_seeded",
    "numpy_spawned",
    "globals",
)


def source_of(r):
    """Returns a function that sets variables, imports packages and uses them in a random order."""
    lines = ["def observe():", "import os", "seen = []"]
    for step in range(r.randint(2, 6)):
        package = r.choice(PACKAGES)
        load = r.choice([f"import {package}", f"import {package}", f"from imports_{package} import {package}"])
        lines += r.choice(
            [
                [
                    r.choice(
                        [f"os.environ['SETTING'] = '{step}'", f"os.environ.update(SETTING='{step}')", "import sets_it"]
                    )
                ],
                [load, f"seen.append({package}.SETTING)"],
                [load, f"seen.append({package}.draw({r.choice(DRAWS)!r}))"],
                [load, f"seen.append({package}.threads({r.choice(['here', 'thread', 'pool', 'timer', 'nested'])!r}))"],
            ]
        )
    return "\n    ".join([*lines, "return seen"])


def in_workers(source, cpus):
    names = {"__name__": "__main__"}
    exec(source, names)
    function = mobula.remote(max_calls=1, num_cpus=cpus)(names["observe"])
    return [mobula.get(function.remote()) for _ in range(2)]


def in_interpreters(source, cpus):
    command = [sys.executable, "-c", f"{source}\nimport json; print(json.dumps(observe()))"]
    return [
        json.loads(subprocess.check_output(command, env={**os.environ, "OMP_NUM_THREADS": str(cpus)})) for _ in range(2)
    ]


def stable(runs):
    return [first if first == second else "differs between processes" for first, second in zip(*runs, strict=True)]


def main(first, count):
    for name in PACKAGES:
        importlib.import_module(name)
    mobula.init(num_cpus=2)
    preloaded = mobula.remote(max_calls=1)(lambda: "other" in sys.modules)
    eventually(lambda: mobula.get(preloaded.remote()))
    failed = False
    for seed in range(first, first + count):
        r = random.Random(seed)
        source = source_of(r)
        cpus = r.choice([1, 2, 2])
        found = stable(in_workers(source, cpus))
        expected = stable(in_interpreters(source, cpus))
        if found != expected:
            failed = True
            print(
                f"seed {seed} with {cpus} CPUs has observed {found} instead of {expected}:\n{source}", file=sys.stderr
            )
    sys.exit(failed)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
