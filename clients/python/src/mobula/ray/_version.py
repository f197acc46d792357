"""Ray's ``ray._version``."""

from mobula.ray import __commit__ as commit
from mobula.ray import __version__ as version

__all__ = ["commit", "version"]
