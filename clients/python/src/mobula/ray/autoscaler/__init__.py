"""The modules of Ray's ``ray.autoscaler`` that Mobula implements."""

from mobula.ray import _alias

__getattr__ = _alias.attributes(__name__, "mobula.autoscaler", frozenset({"sdk"}))
