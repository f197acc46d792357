"""Runs commands on a cluster through its Jobs API, with the interface of ``ray.job_submission``.

```python
client = JobSubmissionClient("http://10.0.0.1:8265")
submission = client.submit_job(entrypoint="python train.py", runtime_env={"working_dir": "."})
print(client.get_job_status(submission))
```

The client needs no session, and its machine needs no node.
"""

from mobula.job_submission._client import JobSubmissionClient
from mobula.job_submission._details import DriverInfo, JobDetails, JobErrorType, JobInfo, JobStatus, JobType

__all__ = ["DriverInfo", "JobDetails", "JobErrorType", "JobInfo", "JobStatus", "JobSubmissionClient", "JobType"]
