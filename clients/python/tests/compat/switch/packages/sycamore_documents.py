"""Sycamore: a DocSet reads files, and maps, filters, sorts and writes them."""
# requires: sycamore-ai==0.1.34

from pathlib import Path

import sycamore


def count_words(document):
    document.text_representation = document.binary_representation.decode()
    document.properties["words"] = len(document.text_representation.split())
    return document


here = Path.cwd()
for directory in ("input", "output"):
    (here / directory).mkdir()
for length in range(1, 7):
    (here / "input" / f"{length}.txt").write_text("word " * length)

context = sycamore.init(exec_mode=sycamore.ExecMode.RAY)
documents = (
    context.read.binary(str(here / "input"), binary_format="txt")
    .map(count_words)
    .filter(lambda document: document.properties["words"] > 3)
)
assert documents.count() == 3
ordered = documents.sort(descending=True, field="properties.words").take_all()
assert [document.properties["words"] for document in ordered] == [6, 5, 4]
documents.write.files(str(here / "output"))
assert sorted(len(file.read_text().split()) for file in (here / "output").iterdir()) == [4, 5, 6]
print("OK")
