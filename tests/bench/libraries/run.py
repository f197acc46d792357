"""The benchmark of the libraries, on Mobula and on a peer in turn: ``make bench-libraries``.

Each ``*_lines.py`` beside this file has ``MEASUREMENTS``, a list of functions ``f(peer: bool, quick: bool) -> dict[str, float]``, and imports
nothing large at its top. A function returns figures by their names, which end in a unit; it returns nothing where it has no peer. It runs twice, each
time in a process of its own: under ``python -m mobula.ray``, then with ``peer`` set in a Python that has Ray and torch. ``quick`` asks for the
smallest run that still means something; where the two sides then do different amounts of work, the figure is a rate.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib
import json
import os
import platform
import signal
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from beside_ray import ROOT, figure, install, offline  # noqa: E402

PEERS = ("ray[tune,train,serve,data,rllib]==2.60.0", "torch", "psutil")
# Of a unit that is better when it is less.
COSTS = ("(s)", "(ms)", "(MB)")
CALL = "import json, pathlib, {module}; pathlib.Path({out!r}).write_text(json.dumps({module}.{function}({peer}, {quick})))"


def measurements() -> list[str]:
    """Returns the names of all measurements, such as "tune_lines.many_trials"."""
    modules = sorted(path.stem for path in HERE.glob("*_lines.py"))
    return [f"{module}.{function.__name__}" for module in modules for function in importlib.import_module(module).MEASUREMENTS]


def measure(name: str, peer: Path | None, quick: bool, limit_s: float) -> dict[str, float] | None:
    """Returns the figures of one measurement, with the Python of the peer or on Mobula; None when it fails."""
    module, function = name.split(".")
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as output:
        out = Path(folder, "figures.json")
        python = [str(peer)] if peer else [sys.executable, "-m", "mobula.ray"]
        call = CALL.format(module=module, function=function, out=str(out), peer=peer is not None, quick=quick)
        env = {**os.environ, **(offline(Path(folder)) if peer else {})}
        env["PYTHONPATH"] = os.pathsep.join(filter(None, [str(HERE), env.get("PYTHONPATH")]))
        with subprocess.Popen([*python, "-c", call], cwd=folder, env=env, stdout=output, stderr=output, start_new_session=True) as process:
            try:
                process.wait(limit_s)
            except subprocess.TimeoutExpired:
                output.write(f"it took longer than {limit_s:.0f} s")
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        if out.exists():
            return dict(json.loads(out.read_text()))
        output.seek(0)
        print(f"{name} failed on {'the peer' if peer else 'Mobula'}: {output.read()[-2000:]}", file=sys.stderr, flush=True)
        return None


def rows(ours: dict[str, float] | None, theirs: dict[str, float] | None, load: float) -> list[str]:
    """Returns the rows of the table for one measurement."""
    found = []
    for name in {**(ours or {}), **(theirs or {})}:
        cells = ["failed" if side is None else figure(side[name]) if name in side else "" for side in (ours, theirs)]
        times = ""
        if ours and theirs and ours.get(name) and theirs.get(name):
            times = figure(theirs[name] / ours[name] if name.endswith(COSTS) else ours[name] / theirs[name])
        found.append("| " + " | ".join([name, *cells, times, f"{load:.1f}"]) + " |")
    return found


def main() -> None:
    """Runs the measurements that the arguments ask for."""
    parser = argparse.ArgumentParser(description="The benchmark of the libraries, on Mobula and on a peer in turn.")
    parser.add_argument("--only", action="append", default=[], metavar="PART", help="measurements whose name has this part; may be repeated")
    parser.add_argument("--quick", action="store_true", help="the smallest runs that still mean something")
    parser.add_argument("--alone", action="store_true", help="measure no peer")
    parser.add_argument("--ray-python", type=Path, help="a Python that has Ray's libraries and torch already: nothing is installed")
    parser.add_argument("--limit", type=float, default=1800, metavar="S", help="how long a measurement may take (default 1800 s)")
    options = parser.parse_args()
    names = [name for name in measurements() if not options.only or any(part in name for part in options.only)]
    if not names:
        parser.error("no measurement has such a name; these are there: " + ", ".join(measurements()))
    peer = None if options.alone else options.ray_python or install(ROOT / ".venv-ray-libraries", *PEERS)
    print(f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC, {os.cpu_count()} CPUs, {platform.machine()}, CPython {platform.python_version()}\n")
    print("| line | Mobula | peer | times better | load |\n|---|--:|--:|--:|--:|", flush=True)
    failed = False
    for name in names:
        load = os.getloadavg()[0]
        ours = measure(name, None, options.quick, options.limit)
        theirs = measure(name, peer, options.quick, options.limit) if peer else {}
        failed |= ours is None or theirs is None
        print(*rows(ours, theirs, load), sep="\n", flush=True)
    sys.exit(int(failed))


if __name__ == "__main__":
    main()
