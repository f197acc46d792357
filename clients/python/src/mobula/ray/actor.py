"""Ray's ``ray.actor``."""

from mobula._calls.actor import ActorClass, ActorClassInheritanceException, exit_actor
from mobula._calls.handle import ActorHandle, ActorMethod
from mobula._calls.method import method

ActorProxy = ActorHandle
"""The type with which Ray programs annotate a handle."""

__all__ = [
    "ActorClass",
    "ActorClassInheritanceException",
    "ActorHandle",
    "ActorMethod",
    "ActorProxy",
    "exit_actor",
    "method",
]
