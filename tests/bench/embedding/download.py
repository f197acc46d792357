"""Downloads the model into the directory in its argument. The measured programs use no network."""

import sys

from sentence_transformers import SentenceTransformer

SentenceTransformer("sentence-transformers/all-MiniLM-L6-v2", device="cpu").save(sys.argv[1], create_model_card=False)
