"""The list of suites, in the order in which they run. Each suite has a folder and a result page of the same name."""

from __future__ import annotations

import shlex
import sys
from dataclasses import replace

from sample import BUILT, ROOT

from .execution import Step, Suite

BENCH = ROOT / "tests" / "bench"
WITH_HOSTS = f"{BENCH}:{ROOT / 'clients/python/tests'}"
"""The PYTHONPATH of a program that creates test hosts."""
WITH_KAFKA = f"{WITH_HOSTS}:{ROOT / 'clients/python/tests/compat/libraries/kafka'}"
"""The PYTHONPATH of a program that starts a Kafka broker."""
RAY_DATA = {"RAY_DEFAULT_OBJECT_STORE_MEMORY_PROPORTION": "0.5"}
"""Ray Data's documentation recommends half of the memory for the object store. The default is 0.3."""
MONARCH = ["torchmonarch"] if sys.version_info < (3, 14) else []
"""Monarch has no build for later versions of Python."""


def script(system: str, call: str, rounds: int = 1, **variables: str) -> Step:
    """Returns a step in Python.

    The words of ``call`` are a file, one of its functions, and the function's arguments.
    """
    file, *arguments = call.split()
    return Step(system, " ".join(arguments), [sys.executable, str(BENCH / file), *arguments], rounds, variables)


def drop_in(call: str, system: str = "Mobula") -> Step:
    """Returns a step in which ``import ray`` imports Mobula."""
    step = script(system, call)
    return Step(system, step.name, [sys.executable, "-m", "mobula.ray", *step.command[1:]])


def compared(file: str, *calls: str, peer: str = "Ray") -> list[Step]:
    """Returns steps that run each call on Mobula, and then on a peer."""
    return [step for call in calls for step in (drop_in(f"{file} {call}"), script(peer, f"{file} {call}"))]


def go_build(folder: str) -> str:
    return f"go build -buildvcs=false -ldflags='-s -w' -o bin/bench/ ./tests/bench/{folder}"


def workloads() -> list[Step]:
    tasks = "short long graph dicts metg-independent metg-graph"
    every = f"empty once actor {tasks}"
    call = "workloads/measure.py measure"
    return [
        script("Mobula", f"{call} {every}", 3),
        script("Ray", f"{call} {every}", 3),
        script("multiprocessing", f"{call} empty actor {tasks}", 3),
        script("multiprocessing, chunks", f"{call} empty short long dicts", 3),
        *(script(system, "workloads/utilities.py measure") for system in ("Mobula", "Ray", "multiprocessing")),
        script("Dask", f"{call} empty actor {tasks}"),
        script("Frisky", f"{call} empty {tasks}"),
        script(
            "Mobula, portable", f"{call} {every}", MOBULA_PORTABLE="1", MOBULA_BINARY=str(ROOT / "bin/portable/mobula")
        ),
        Step("Mobula in Go", every, [str(BUILT / "workloads"), *every.split()], 3),
    ]


def ai() -> list[Step]:
    """The actors have their own step, so that they find no worker that has imported torch."""
    torch = "ai/with_torch.py measure"
    plain = "ai/without_torch.py measure"
    every = [f"{torch} weights writes tensors max-calls", f"{torch} actors", f"{plain} dataclass options calls"]
    return [
        *(script(system, call) for call in every for system in ("Mobula", "Ray")),
        script("Ray, zero-copy", f"{torch} weights writes", RAY_ENABLE_ZERO_COPY_TORCH_TENSORS="1"),
        *(script("Frisky", call) for call in (f"{torch} weights writes tensors", f"{plain} dataclass")),
        *(script("Monarch", call) for call in (f"{torch} actors", f"{plain} calls") if MONARCH),
    ]


def large_values() -> list[Step]:
    steps = [
        script(system, f"ai/large_values.py {call}", 2)
        for call in ("parameter_server", "shuffle", "frames")
        for system in ("Mobula", "Ray")
    ]
    return [replace(step, name=f"values: {step.name}") for step in steps]


def serve() -> list[Step]:
    """Ray runs with its defaults, and in its fast mode, where a synchronous driver cannot use a handle."""
    fast = {"RAY_SERVE_ENABLE_HA_PROXY": "1", "RAY_SERVE_THROUGHPUT_OPTIMIZED": "1"}
    return [
        replace(drop_in("serve/measure.py on_serve"), rounds=3),
        script("uvicorn", "serve/measure.py on_uvicorn", 3),
        script("Ray, fast mode", "serve/measure.py on_serve", 1, **fast),
        script("Ray", "serve/measure.py on_serve"),
        replace(drop_in("serve/measure.py on_two_nodes"), rounds=3),
        script("Ray", "serve/measure.py on_two_nodes"),
        *compared("serve/measure.py", "lifecycle"),
        script("Mobula", "serve/faults.py under_faults"),
    ]


def call_path() -> list[Step]:
    builds = {"Mobula": BUILT, "bc73409": BUILT / "baseline"}
    rounds = 5
    programs = {"calls": "tasks calls task call short", "simulation": "lock"}
    return [
        *(
            Step(system, f"path: {cases}", [str(built / name), *cases.split()], rounds)
            for name, cases in programs.items()
            for system, built in builds.items()
        ),
        Step("The limit", "path: frames", [str(BUILT / "calls"), "limit"], rounds),
    ]


def queries() -> list[Step]:
    """Each step is named by its rows, its samples and its query, so that ``--only`` can choose by any of them."""
    steps = []
    for rows, samples in (4_000_000, 3), (40_000_000, 1):
        for name in "filter", "column", "lookup", "top", "distinct", "groups", "join", "sort", "csv", "torch":
            # The small input of this query needs only one worker, so its first sample includes the start of the others.
            call = f"data/queries.py queries {rows} {3 if name == 'filter' else samples} {name}"
            steps += [drop_in(call), script("Ray", f"data/queries.py queries {rows} 1 {name}", 1, **RAY_DATA)]
            if name == "torch":
                steps.append(script("DataLoader", call))
                continue
            steps += [script(system, call) for system in ("Daft", "DuckDB", "Polars", "Polars, streaming")]
    return steps


def network() -> list[Step]:
    return [
        script(system, f"network/measure.py measure {table}", PYTHONPATH=WITH_HOSTS)
        for system in ("Mobula", "gloo", "Ray")
        for table in (("eight", "small", "many", "distant") if system == "Mobula" else ("eight", "many"))
    ]


def spot() -> list[Step]:
    return [
        *compared("spot/measure.py", "measure"),
        *(script("Mobula", f"spot/power.py measure {kind}", PYTHONPATH=WITH_HOSTS) for kind in ("actors", "rounds")),
    ]


def scaling() -> list[Step]:
    return [
        *(
            drop_in(f"scaling/measure.py shares {nodes}", system)
            for system in ("Mobula", "Mobula in Go")
            for nodes in (2, 8, 32)
        ),
        script("Ray", "scaling/measure.py shares 2"),
        *(drop_in(f"scaling/measure.py costs {nodes}", "Mobula in Go") for nodes in (1, 8, 32)),
    ]


SUITES = {
    "workloads": Suite(workloads(), ["ray", "distributed", "frisky"], [go_build("workloads"), "make portable-build"]),
    "ai": Suite([*ai(), *large_values()], ["ray", "frisky", *MONARCH, "torch", "numpy", "pandas", "pyarrow"]),
    "python": Suite(
        [
            script(system, f"python/measure.py {call}")
            for call in ("one_node", "four_nodes", "new_processes")
            for system in ("Mobula", "Ray")
        ],
        ["ray", "numpy"],
    ),
    "golang": Suite(
        [
            Step(
                "Mobula in Go",
                "all cases",
                ["env", "-C", str(ROOT), str(BUILT / "golang"), "-mobula", str(ROOT / "bin/mobula")],
            ),
            *call_path(),
        ],
        build=[*map(go_build, ("golang", "calls", "simulation")), "tests/bench/calls/build-baseline.sh"],
    ),
    "typescript": Suite(
        [
            Step(
                "Mobula",
                "calls from Node.js",
                ["node", str(ROOT / "clients/typescript/bench/calls.js"), str(BUILT / "actors")],
            ),
            script("Mobula", "typescript/from_python.py measure"),
        ],
        build=[
            "go build -buildvcs=false -o bin/bench/ ./examples/actors",
            (
                "go run ./codegen/cmd/mobula-gen -ts clients/typescript/build/stubs -python bin/bench/stubs "
                "./examples/actors"
            ),
            (
                "cd clients/typescript && npx tsc --ignoreConfig --noCheck --module nodenext --target es2022 "
                "build/stubs/actors.ts"
            ),
        ],
    ),
    "polling": Suite([script("Mobula", "polling/measure.py measure")]),
    "scaling": Suite(scaling(), ["ray"], [go_build("scaling")]),
    "simulation": Suite(
        [
            Step("Mobula", "all cases", [str(BUILT / "simulation")]),
            *(script("Mobula", f"scaling/members.py members {nodes}", PYTHONPATH=WITH_HOSTS) for nodes in (10, 40)),
        ],
        build=[go_build("simulation")],
    ),
    "latency": Suite(
        [script("Mobula", "latency/measure.py measure", PYTHONPATH=f"{BENCH}:{ROOT / 'clients/python/tests'}")]
    ),
    "handles": Suite(
        [drop_in("handles/measure.py measure"), script("Ray", "handles/measure.py measure", RAY_worker_niceness="0")],
        ["ray"],
    ),
    "durable": Suite(
        [
            script("Mobula", f"durable/measure.py {case}", PYTHONPATH=f"{BENCH}:{ROOT / 'clients/python/tests'}")
            for case in ("measure 1", "measure 3", "scale 20000 100", "scale 2000 90000", "scale 200 2000000")
        ],
        build=[go_build("durable"), "make .bin/initdb.built"],
    ),
    "spot": Suite(spot(), ["ray", "numpy"], minutes=40),
    "speculation": Suite([script("Mobula", "speculation/measure.py measure", PYTHONPATH=WITH_HOSTS)]),
    "transfers": Suite(compared("transfers/measure.py", "shuffle", "broadcast"), ["ray"]),
    "network": Suite(network(), ["ray", "torch", "numpy"], [go_build("network/program")], minutes=60),
    "weights": Suite([script("Mobula", "weights/measure.py measure", 3, PYTHONPATH=WITH_HOSTS)], ["numpy"]),
    "sharing": Suite(compared("sharing/measure.py", "measure"), ["ray"]),
    "remote": Suite(
        [script(system, f"remote/measure.py measure_{system.lower()}") for system in ("Mobula", "Ray", "TCP")], ["ray"]
    ),
    "submissions": Suite(
        [script(system, f"submissions/measure.py measure_{system.lower()}") for system in ("Mobula", "Ray")], ["ray"]
    ),
    "autoscaler": Suite(
        [script("Mobula", f"autoscaler/measure.py {call}") for call in ("new_node", "decisions")],
        build=["go test -c -o bin/bench/decision.test ./services/autoscaler/decision"],
    ),
    "dashboard": Suite([script("Mobula", "dashboard/measure.py measure")]),
    "data": Suite(
        [
            drop_in("data/measure.py pipelines"),
            script("Ray", "data/measure.py pipelines", 1, **RAY_DATA),
            script("Mobula", "data/relational.py with_duckdb"),
            *queries(),
        ],
        ["ray", "daft", "duckdb", "polars", "pyarrow", "numpy", "torch"],
        minutes=60,
    ),
    "aggregations": Suite([script("Mobula", "aggregations/measure.py with_duckdb")], ["duckdb", "pyarrow", "numpy"]),
    "embedding": Suite(
        [script("Mobula", "embedding/measure.py with_peers")],
        ["ray", "daft", "sentence-transformers", "torch"],
        [
            (
                f"test -f bin/bench/model/modules.json || {shlex.quote(sys.executable)} "
                "tests/bench/embedding/download.py bin/bench/model"
            )
        ],
    ),
    "resume": Suite(
        [script("Mobula", f"resume/measure.py {call}") for call in ("cost", "repeats", "memory")], ["pyarrow"]
    ),
    "streams": Suite(
        [script("Mobula", "streams/measure.py measure", PYTHONPATH=WITH_KAFKA)],
        ["confluent-kafka", "pyarrow"],
        ["make .bin/kafka.built"],
    ),
    "train": Suite(compared("train/measure.py", "two_workers", "collectives", peer="torch.distributed"), ["torch"]),
    "tune": Suite(compared("tune/measure.py", "four_trials", "many_trials", "many_reports", "reused_actors"), ["ray"]),
    "serve": Suite(
        serve(), ["ray", "fastapi", "uvicorn", "uvloop", "httptools", "aiohttp"], [go_build("serve/httpload")]
    ),
    "rl": Suite(
        [*compared("rl/measure.py", "ppo", "serving"), drop_in("rl/measure.py scaling")], ["ray", "gymnasium", "torch"]
    ),
}
