"""Which lines of workers the driver shows."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from mobula._gen.session_pb2 import Notice
from mobula._program.logs import Deduplicator, Printer


@pytest.mark.parametrize(
    "bar",
    [
        "part: {n}% {n}/100 it [3.0 s, 9.9 it/s]",  # of tqdm_ray
        "{n} it [3.0 s, 9.9 it/s]",
        "part:  {n}%|███▎      | {n}/100 [00:03<00:06,  9.95it/s]",  # of tqdm
        "{n}it [00:10,  1.02s/it, loss=0.5]",
        "  0%|          | 0/{n} [00:00<?, ?it/s]",
    ],
)
def test_all_progress_of_many_processes_is_shown(bar: str) -> None:
    lines = Deduplicator()
    assert all(lines.add(pid, "", bar.format(n=n)) for n in range(3) for pid in (1, 2))


@pytest.mark.parametrize("line", ["loaded 3 files [ok]", "epoch 3 took 5 s", "sent 10 MB/s", "step 3/10"])
def test_what_another_process_has_printed_is_held_back(line: str) -> None:
    lines = Deduplicator()
    assert [lines.add(pid, "", line) for pid in (1, 2)] == [True, False]


def test_json_lines_are_shown_unchanged_and_none_is_held_back(capsys: pytest.CaptureFixture[str]) -> None:
    printer = Printer(deduplicate=True)
    for pid in (1, 2):
        printer.notice(Notice(kind=Notice.KIND_STDOUT, pid=pid, source="f", lines=[f'{{"rows": {pid}}}']))
    printer.notice(Notice(kind=Notice.KIND_STDERR, pid=3, source="f", lines=['{"rows": 3}', '{"rows" is no JSON']))
    printer.close(60)
    assert capsys.readouterr() == ('{"rows": 1}\n{"rows": 2}\n', '{"rows": 3}\n(f pid=3) {"rows" is no JSON\n')


PROGRAM = """
import logging, sys
import mobula.ray as ray

ray.init(num_cpus=1, logging_config=ray.LoggingConfig(encoding=sys.argv[1], log_level="INFO",
    additional_log_standard_attrs=["name"]))

@ray.remote
class Shop:
    def sell(self, what):
        logging.getLogger("shop").info("sold %s", what, extra={"price": 5})
        logging.debug("nothing to see")

logging.info("opened")
ray.get(Shop.options(name="corner").remote().sell.remote("a \\"book\\""))
"""


@pytest.mark.quick_cases("JSON")
@pytest.mark.parametrize("encoding", ["TEXT", "JSON"])
def test_loggers_of_driver_and_workers_write_as_the_program_says(encoding: str, binary: str) -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM, encoding], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    (opened,) = (line for line in done.stderr.splitlines() if "opened" in line)
    (sold,) = (line for line in done.stderr.splitlines() if "sold" in line)
    assert "nothing to see" not in done.stderr
    assert "job_id" in opened and "task_id" not in opened
    if encoding == "TEXT":
        assert 'INFO <string>:11 -- sold a "book" name=shop price=5 job_id=' in sold
        assert "task_func_name=__main__.Shop.sell actor_name=corner timestamp_ns=" in sold
    else:
        record = json.loads(sold)
        assert (record["message"], record["levelname"], record["name"], record["price"]) == (
            'sold a "book"',
            "INFO",
            "shop",
            5,
        )
        assert record["actor_name"] == "corner" and record["job_id"] == json.loads(opened)["job_id"]


def test_logging_that_cannot_be_is_refused() -> None:
    from mobula.ray.job_config import LoggingConfig

    with pytest.raises(ValueError, match="Invalid encoding"):
        LoggingConfig(encoding="XML")
    with pytest.raises(ValueError, match="Unknown python logging standard attribute"):
        LoggingConfig(additional_log_standard_attrs=["colour"])
