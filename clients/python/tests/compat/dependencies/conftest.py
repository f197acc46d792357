from installed.conftest import wheel

__all__ = ["wheel"]
