"""A long-running node runs a submission, and kills the background process that the submission leaves."""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil

from mobula.job_submission import JobStatus, JobSubmissionClient

binary = os.environ["MOBULA_BINARY"]
directory = Path(tempfile.mkdtemp())
node = directory / "node"
subprocess.run([binary, "up", "--detach", "--dir", node, "--cpus", "1"], check=True)
client = JobSubmissionClient(str(node))
task = "import mobula; print('result', mobula.get(mobula.remote(lambda: 6 * 7).remote()))"
job = client.submit_job(entrypoint=f'sleep 3600 & echo $! >{directory}/pid; {sys.executable} -c "{task}"')
while not (status := client.get_job_status(job)).is_terminal():
    time.sleep(0.5)
assert status == JobStatus.SUCCEEDED and "result 42" in client.get_job_logs(job), client.get_job_info(job)
pid = int((directory / "pid").read_text())
assert not psutil.pid_exists(pid) or psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
subprocess.run([binary, "down", "--address", node], check=True)
print("ok")
