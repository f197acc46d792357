"""The commonly used parts of Ray's ``ray._common``."""
