"""The model of the search service."""

import mobula

MODEL = "sentence-transformers/all-MiniLM-L6-v2"


@mobula.remote
class Embedder:
    """Turns texts into vectors. It has no state besides the model, so any node can restart it."""

    def __init__(self) -> None:
        # This module is also imported to check a driver's stubs. That check should not wait for torch to load.
        from transformers import AutoModel, AutoTokenizer

        self._tokenizer = AutoTokenizer.from_pretrained(MODEL)
        self._model = AutoModel.from_pretrained(MODEL).requires_grad_(False)

    def embed(self, texts: list[str]) -> list[list[float]]:
        """Returns a unit vector for each text. Texts with similar meanings get similar vectors."""
        tokens = self._tokenizer(texts, padding=True, truncation=True, max_length=256, return_tensors="pt")
        sums = (self._model(**tokens).last_hidden_state * tokens["attention_mask"].unsqueeze(-1)).sum(dim=1)
        return (sums / sums.norm(dim=1, keepdim=True)).tolist()
