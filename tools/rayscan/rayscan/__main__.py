"""Scans the wheels in a folder, checks the names that they use, stores the result, and prints the gaps."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path

from rayscan import record, source

HOME = Path(__file__).parents[1]
INDEX = HOME.parents[1] / "clients/python/src/mobula/ray/_missing/names.txt"
_RUN_S = 900

Users = Mapping[str, Mapping[str, Counter[str]]]
"""For each name and each package that has it, the occurrences of each kind."""


def run(python: list[str], module: str, *arguments: Path, home: Path) -> None:
    """Runs a module of this tool with a Python."""
    (home / "ray_bootstrap_config.yaml").write_text("{}")  # Ray then does not ask the metadata addresses of clouds.
    environment = {
        **{name: value for name, value in os.environ.items() if not name.startswith("MOBULA_RAY")},
        "HOME": str(home),
        "RAY_USAGE_STATS_ENABLED": "0",
        "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",
        "RAY_raylet_start_wait_time_s": "120",
        "PYTHONPATH": os.pathsep.join([str(HOME), *filter(None, [os.environ.get("PYTHONPATH")])]),
    }
    subprocess.run([*python, "-m", f"rayscan.{module}", *arguments], env=environment, check=True, timeout=_RUN_S)


def states(python: list[str], names: Iterable[str], home: Path) -> dict[str, str]:
    """Returns the state of each name in a Python."""
    (home / "names.json").write_text(json.dumps(sorted(names)))
    run(python, "check", home / "names.json", home / "states.json", home=home)
    return dict(json.loads((home / "states.json").read_text()))


def collect(wheels: Iterable[Path], objects: Mapping[str, list[str]]) -> Users:
    """Scans wheels. A private attribute is counted for each of Ray's objects that has it."""
    users: dict[str, dict[str, Counter[str]]] = defaultdict(lambda: defaultdict(Counter))
    for wheel in wheels:
        counts, unread = source.scan(wheel)
        for file in unread:
            print(f"{wheel.name}: this Python cannot parse {file}", file=sys.stderr)
        for (name, kind), count in counts.items():
            owners = [f"{what}: {name[1:]}" for what, attributes in objects.items() if name[1:] in attributes]
            if name.startswith(".__ray_") and f"handle: {name[1:]}" in owners:
                owners = [f"handle: {name[1:]}"]  # The class has these methods too, but programs call the handle's.
            for found in owners if name.startswith(".") else [name]:
                users[found][wheel.name.partition("-")[0]][kind] += count
    return users


def report(rows: list[record.Row], users: Users) -> None:
    """Prints the names that do not work in some mode, with their packages, and then the totals."""
    for row in rows:
        if (row.switch, row.bridge) != ("works", "works"):
            packages = " ".join(f"{package}({','.join(kinds)})" for package, kinds in users[row.name].items())
            print(f"{row.name}\tswitch: {row.switch}\tbridge: {row.bridge}\t{packages}")
    print(f"{len({package for row in rows for package in users[row.name]})} packages use {len(rows)} names.")
    print("switch:", dict(Counter(row.switch for row in rows)))
    print("bridge:", dict(Counter(row.bridge for row in rows)))


def main() -> None:
    """Runs the scan."""
    parser = argparse.ArgumentParser(prog="rayscan", description=__doc__)
    parser.add_argument("wheels", type=Path, help="the folder of the wheels")
    parser.add_argument("--ray-python", required=True, help="a Python that has Mobula, and Ray with its libraries")
    arguments = parser.parse_args()
    wheels = sorted(arguments.wheels.glob("*.whl"))
    if not wheels:
        parser.error(f"{arguments.wheels} has no wheels")
    ray = [arguments.ray_python]
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        run(ray, "index", INDEX, home=home)
        run(ray, "objects", home / "objects.json", home=home)
        objects = json.loads((home / "objects.json").read_text())
        users = collect(wheels, {what: described["attributes"] for what, described in objects.items()})
        names = [name for name, state in states(ray, users, home).items() if state != "missing"]
        switch = states([sys.executable, "-m", "mobula.ray"], names, home)
        bridge = states([*ray, "-m", "mobula.ray", "--libraries=ray"], names, home)
    rows = []
    for name in names:
        kinds = sum(users[name].values(), Counter[str]())
        counts = (len(users[name]), kinds["load"], kinds["use"], kinds["probe"])
        rows.append(record.Row(name, *counts, switch[name], bridge[name]))
    record.write(rows)
    report(rows, users)


if __name__ == "__main__":
    main()
