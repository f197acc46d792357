"""The errors of Serve.

```
RayServeException
├── DeployError                   (also a RuntimeError)
├── BackPressureError
├── DeploymentUnavailableError
├── ReplicaUnavailableError
└── RequestCancelledError         (also a TaskCancelledError)
```
"""

import functools

from mobula._library_api.ray_options import refuse_attributes
from mobula.exceptions import TaskCancelledError

__all__ = [
    "BackPressureError",
    "DeployError",
    "DeploymentUnavailableError",
    "RayServeException",
    "ReplicaUnavailableError",
    "RequestCancelledError",
]


class RayServeException(Exception):
    """The base class of Serve's errors."""

    @functools.cached_property
    def message(self) -> str:
        """The text of the error."""
        return Exception.__str__(self)


class DeployError(RayServeException, RuntimeError):
    """An application could not be deployed."""


class BackPressureError(RayServeException):
    """The number of waiting calls has reached ``max_queued_requests``. This call did not run."""

    status_code = 503
    retry_after_s: float | None = None


class DeploymentUnavailableError(RayServeException):
    """The deployment does not exist, or none of its replicas starts; the call was not run."""


class ReplicaUnavailableError(RayServeException):
    """The replica is stopping and did not run the call. A handle then tries another one."""


@refuse_attributes("from_bytes from_ray_exception to_bytes")
class RequestCancelledError(RayServeException, TaskCancelledError):
    """The call was cancelled."""
