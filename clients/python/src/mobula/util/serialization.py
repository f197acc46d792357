"""Custom serializers, for classes that cannot be pickled or that pickle inefficiently."""

from mobula._values import deregister_serializer, register_serializer

__all__ = ["deregister_serializer", "register_serializer"]
