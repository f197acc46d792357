"""Ray's ``ray.cross_language``, for Java and C++, which Mobula does not run.

See `mobula.go_function` and `mobula.typescript_function`.
"""

from __future__ import annotations

from typing import NoReturn

__all__ = ["cpp_actor_class", "cpp_function", "java_actor_class", "java_function"]


def _refuse(language: str) -> NoReturn:
    raise NotImplementedError(f"Mobula runs Python, Go and TypeScript, and no {language}")


def java_function(class_name: str, function_name: str) -> NoReturn:
    """Raises NotImplementedError: there are no Java workers."""
    _refuse("Java")


def java_actor_class(class_name: str) -> NoReturn:
    """Raises NotImplementedError: there are no Java workers."""
    _refuse("Java")


def cpp_function(function_name: str) -> NoReturn:
    """Raises NotImplementedError: there are no C++ workers."""
    _refuse("C++")


def cpp_actor_class(create_function_name: str, class_name: str) -> NoReturn:
    """Raises NotImplementedError: there are no C++ workers."""
    _refuse("C++")
