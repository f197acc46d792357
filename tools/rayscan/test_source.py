"""The scanner finds each name, and tells how the package needs it."""

from __future__ import annotations

import zipfile
from pathlib import Path

import pytest
from rayscan import index, source
from rayscan.__main__ import collect


def found(text: str) -> set[str]:
    return {f"{use.kind} {use.name}" for use in source.uses_in(text.encode())}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("from ray.a import b", {"load ray.a.b"}),
        ("from ray.a import b as c\nc(key=1)", {"load ray.a.b", "use ray.a.b", "use ray.a.b(key=)"}),
        ("import ray.a as a\nclass C(a.Base): pass", {"load ray.a", "load ray.a.Base"}),
        ("import ray\ndef f(x: ray.A) -> ray.B: ray.c.d", {"load ray", "load ray.A", "load ray.B", "use ray.c.d"}),
        ("from __future__ import annotations\nimport ray\ndef f(x: ray.A): pass", {"load ray"}),
        ("if TYPE_CHECKING:\n    from ray import A", set()),
        ("try:\n    import ray.a\nexcept ImportError:\n    import ray.b", {"probe ray.a", "load ray.b"}),
        ("try:\n    import ray.a\nexcept ImportError:\n    raise", {"load ray.a"}),
        ("import ray\nf.options(name=1).remote(x=2)", {"load ray", "use options(name=)"}),
        ("import ray\nh._id, self._own, hasattr(h, '_x')", {"load ray", "use ._id", "probe ._x"}),
        ("ray = lazy_module('ray')\nray.get", {"use ray.get"}),
        ("import ray\ndef f[T: list[int]](x): ray.put", {"load ray", "use ray.put"}),
        ("import raytracer\nfrom . import ray\nray.cast(), h._id", set()),
    ],
)
def test_the_uses_of_a_module(text: str, expected: set[str]) -> None:
    assert found(text) == expected


def test_a_wheel_is_counted_without_its_tests_and_its_own_attributes(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    wheel = tmp_path / "tool-1.0-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("tool/a.py", "import ray\nray.get(h._id), ray.get(h._mine), h._nobodys")
        archive.writestr("tool/b.py", "def _mine(): pass")
        archive.writestr("tool/broken.py", "import ray\n(")
        archive.writestr("tool/tests/c.py", "import ray.c")
    assert collect([wheel], {"handle": ["_id", "_mine"]}) == {
        "ray": {"tool": {"load": 1}},
        "ray.get": {"tool": {"use": 2}},
        "handle: _id": {"tool": {"use": 1}},
    }
    assert "tool/broken.py" in capsys.readouterr().err


def test_the_index_has_rays_own_names_and_their_public_paths(tmp_path: Path) -> None:
    files = {
        "__init__.py": "",
        "tune/__init__.py": "from .deep import Stopper",
        "tune/deep.py": "import os\nfrom typing import TypeVar\nT = TypeVar('T')\nclass Stopper:\n    inner = 1",
        "tune/tests/test_it.py": "def test(): pass",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert list(index.Index(tmp_path).lines()) == [".", "tune Stopper", "tune.deep Stopper@tune ~T"]
