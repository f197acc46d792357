"""Ray's ``ray.job_submission``."""

from mobula.job_submission import DriverInfo, JobDetails, JobErrorType, JobInfo, JobStatus, JobSubmissionClient, JobType

__all__ = ["DriverInfo", "JobDetails", "JobErrorType", "JobInfo", "JobStatus", "JobSubmissionClient", "JobType"]
