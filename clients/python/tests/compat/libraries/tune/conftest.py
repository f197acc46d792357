from libraries.tune.conftest import _time_to_unwind

__all__ = ["_time_to_unwind"]
