"""The search for a program's source files, which each write with a checkpoint repeats."""

import ast
import sys
import types
from collections import Counter

from mobula._library_api import sources


def test_each_file_is_parsed_once_and_each_import_is_followed_once(tmp_path, monkeypatch):
    names = [f"part{number}" for number in range(20)]
    files = [tmp_path / f"{name}.py" for name in names]
    for file in files:
        file.write_text(f"# {file}\nimport absent.inner.module, {', '.join(names)}")
    parsed = []
    examined = Counter()

    def parse(source):
        parsed.append(source)
        return ast.parse(source)

    def is_own(path):
        examined[path] += 1
        return path.startswith(str(tmp_path))

    monkeypatch.setattr(sources, "_syntax", types.SimpleNamespace(parse=parse))
    monkeypatch.setattr(sources, "is_own", is_own)
    monkeypatch.setitem(sys.modules, names[0], types.SimpleNamespace(__file__=str(files[0])))
    monkeypatch.syspath_prepend(tmp_path)

    first = sources.digest_sources("")
    assert set(first) == set(map(str, files))
    assert [examined[str(file)] for file in files[1:]] == [1] * (len(files) - 1)
    assert not [path for path in examined if path.startswith(f"{tmp_path}/absent/")]
    assert sources.digest_sources("") == first and len(parsed) == len(files)

    files[1].write_text(f"# {files[1]}\nimport added")
    (tmp_path / "added.py").touch()
    assert {path for path, _ in sources.digest_sources("").items() - first.items()} == {
        str(files[1]),
        str(tmp_path / "added.py"),
    }
