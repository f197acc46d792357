"""The figures of a stream that has a backlog, until the file that the first argument names exists."""

import sys
import time
from pathlib import Path

import mobula
from mobula.data._streaming.progress import Progress
from mobula.data._streaming.reporting import Reporter

mobula.init()
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
reporter = Reporter("<b>orders</b>")
reporter.update(Progress(batch_id=0, messages=2500, messages_per_s=125, lag=4000, batch_s=0.25))
while not Path(sys.argv[1]).exists():
    time.sleep(0.1)
reporter.update(Progress(batch_id=1, messages=6500, messages_per_s=125, lag=0, batch_s=0.25, errored_rows=3))
reporter.close(None)
