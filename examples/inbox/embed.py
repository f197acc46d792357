"""Embeds each line of the text files in a folder as the files arrive, and writes the vectors exactly once."""

import argparse
import signal
from functools import partial
from pathlib import Path

from mobula import data
from mobula.data import streaming

MODEL = "sentence-transformers/all-MiniLM-L6-v2"


class Embedder:
    """Adds a unit vector to each text. Its actor loads the model once, and keeps it between batches."""

    def __init__(self):
        from transformers import AutoModel, AutoTokenizer

        self.tokenizer = AutoTokenizer.from_pretrained(MODEL)
        self.model = AutoModel.from_pretrained(MODEL).requires_grad_(False)
        print("loaded the model")

    def __call__(self, batch):
        """Averages the vectors of each text's tokens."""
        tokens = self.tokenizer(list(batch["text"]), padding=True, truncation=True, max_length=256, return_tensors="pt")
        sums = (self.model(**tokens).last_hidden_state * tokens["attention_mask"].unsqueeze(-1)).sum(dim=1)
        return {**batch, "vector": (sums / sums.norm(dim=1, keepdim=True)).numpy()}


def main():
    """Runs the stream until it gets Ctrl-C or SIGTERM."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("inbox", type=Path, help="the folder in which .txt files arrive")
    parser.add_argument("output", type=Path, help="the folder for the vectors and the stream's position")
    folders = parser.parse_args()
    folders.inbox.mkdir(parents=True, exist_ok=True)

    texts = data.read_new_files(folders.inbox, partial(data.read_text, include_paths=True), file_extensions=["txt"])
    vectors = texts.map_batches(Embedder, concurrency=1, batch_size=64)
    vectors.set_name("embeddings")
    stream = streaming.Stream(vectors, streaming.ParquetSink(folders.output / "vectors"), folders.output / "position")

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stream.stop())
    stream.run()
    print(f"files embedded in this run: {stream.progress.messages}")


if __name__ == "__main__":
    main()
