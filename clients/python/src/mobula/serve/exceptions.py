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

from mobula.exceptions import TaskCancelledError

__all__ = ["BackPressureError", "DeployError", "DeploymentUnavailableError", "RayServeException", "ReplicaUnavailableError", "RequestCancelledError"]


class RayServeException(Exception):
    """The base class of Serve's errors."""


class DeployError(RayServeException, RuntimeError):
    """An application could not be deployed."""


class BackPressureError(RayServeException):
    """The number of waiting calls has reached ``max_queued_requests``. This call did not run."""


class DeploymentUnavailableError(RayServeException):
    """The deployment does not exist, or none of its replicas starts; the call was not run."""


class ReplicaUnavailableError(RayServeException):
    """The replica is stopping and did not run the call. A handle then tries another one."""


class RequestCancelledError(RayServeException, TaskCancelledError):
    """The call was cancelled."""
