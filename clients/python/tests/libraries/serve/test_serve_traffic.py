"""The figures that the dashboard shows for deployments."""

import json
import math
import random
from collections import defaultdict

import pytest

from mobula._library_api.status.deployments import Row, fit
from mobula._library_api.status.publisher import BYTES_MAX, encode
from mobula._library_api.status.traffic import STEP_S, STEPS_KEPT, History, Meter, Point


@pytest.mark.parametrize("seed", range(3))
def test_points_match_the_requests_although_reports_are_repeated_and_lost(seed):
    rng = random.Random(seed)
    history = History(0)
    meters = [Meter(), Meter()]
    requests = defaultdict(list)
    for now in range(720):
        for sender, meter in enumerate(meters):
            for _ in range(rng.randrange(5) if now < 700 else 0):
                seconds = rng.lognormvariate(-4, 2)
                failed = rng.random() < 0.3
                meter.add(now, seconds, failed=failed)
                requests[now // STEP_S].append((seconds, failed))
            if now % 10 == 0 or rng.random() < 0.3:
                history.note(str(sender), json.loads(json.dumps({"d": meter.recent(now)})), now)
        steps = history.update(["d"], now)
    assert len(steps) == STEPS_KEPT
    failures = [step * STEP_S for step, finished in requests.items() for _, failed in finished if failed]
    assert history.totals["d"] == (sum(map(len, requests.values())), len(failures), max(failures))
    for step, point in zip(steps, history.points("d", steps), strict=True):
        known = sorted(requests[step])
        assert (point.requests, point.errors) == (len(known), sum(failed for _, failed in known))
        for percent, got in ((50, point.p50_ms), (95, point.p95_ms), (99, point.p99_ms)):
            assert got == (
                pytest.approx(1000 * known[math.ceil(len(known) * percent / 100) - 1][0], rel=0.05) if known else None
            )
    assert history.points("d", history.update([], 720)) == []


@pytest.mark.parametrize(("deployments", "points"), [(5, 120), (12, 60), (40, 12), (1000, 0)])
def test_many_deployments_get_shorter_charts_and_a_failing_one_is_never_left_out(deployments, points):
    rows = [
        Row({"name": str(i)}, [Point(5000, int(i == deployments - 1), 10, 12.5, 45.1, 120.0)] * STEPS_KEPT, [])
        for i in range(deployments)
    ]
    text = encode({"deployments": fit(rows)}, "deployments")
    (failing,) = [row for row in json.loads(text)["deployments"] if row["last_minute"]["errors"]]
    assert len(text) <= BYTES_MAX
    assert len(failing.get("traffic", {}).get("requests", [])) == points


@pytest.mark.parametrize(
    "fields", [{"stuck": {"count": 1}}, {"failed_update": {"message": "no"}}, {"lost": {"count": 1}}]
)
def test_a_deployment_with_a_problem_is_never_left_out(fields):
    rows = [Row({"name": str(i) * 20}, [], []) for i in range(1000)] + [Row({"name": "last", **fields}, [], [])]
    document = json.loads(encode({"deployments": fit(rows)}, "deployments"))
    assert document["omitted"]
    assert document["deployments"][0]["name"] == "last"
