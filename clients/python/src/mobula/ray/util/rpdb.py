"""Ray's ``ray.util.rpdb``: the names of ``mobula.util.pdb``."""

from mobula.util.pdb import post_mortem, set_trace

__all__ = ["post_mortem", "set_trace"]
