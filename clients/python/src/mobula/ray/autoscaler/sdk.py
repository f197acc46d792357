"""Ray's ``ray.autoscaler.sdk``, without the functions of the cluster launcher."""

from mobula.autoscaler import request_resources

__all__ = ["request_resources"]
