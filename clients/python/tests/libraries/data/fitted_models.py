"""Prints the digests of models as JSON. Each model is built from a number: twice from 1, and once from 2."""

import json
import os
import sys
import weakref

import numpy as np

from mobula.data._resume.digest import Hasher


def texts(number):
    return ["red apple pie", "green apple tart", f"the plum{number} cake", " ".join(f"word{n}" for n in range(70))]


class Station:
    def __init__(self, name, network):
        self.name, self.network, self.address, self.pid = name, network, id(self), os.getpid()


class Network:
    def __init__(self, number):
        self.stations = {Station(f"s{number + n}", self) for n in range(9)}
        self.watched, self.description = weakref.WeakSet(self.stations), repr(self)
        self.by_address = {id(each): each for each in sorted(self.stations, key=lambda each: each.name)}
        for name in {"north", "south", "east", "west", "up", "down"}:
            setattr(self, name, len(name))


def plain(number):
    return {"network": Network(number)}


def scikit_learn(number):
    from sklearn import (
        cluster,
        compose,
        decomposition,
        ensemble,
        linear_model,
        model_selection,
        neighbors,
        pipeline,
        preprocessing,
        svm,
    )
    from sklearn.feature_extraction import text

    x = np.random.default_rng(number).random((60, 3))
    y = np.arange(60) % 2
    models = [
        cluster.KMeans(2, random_state=0),
        compose.make_column_transformer((preprocessing.OneHotEncoder(), [0]), (preprocessing.StandardScaler(), [1])),
        decomposition.PCA(2),
        ensemble.GradientBoostingClassifier(n_estimators=2, random_state=0),
        ensemble.HistGradientBoostingClassifier(max_iter=2, random_state=0),
        ensemble.RandomForestClassifier(2, random_state=0),
        model_selection.GridSearchCV(linear_model.LogisticRegression(), {"alpha": [1, 2]}, cv=2),
        neighbors.KNeighborsClassifier(),
        svm.SVC(),
    ]
    of_texts = [
        text.TfidfVectorizer(stop_words="english", max_features=50),
        text.CountVectorizer(stop_words=list({"the", "red", "pie", "green"})),
        pipeline.make_pipeline(text.TfidfVectorizer(), linear_model.LogisticRegression()),
    ]
    fitted = [model.fit(x, y) for model in models] + [model.fit(texts(number), y[:4]) for model in of_texts]
    return {type(model).__name__: model for model in fitted}


def torch_modules(number):
    import torch
    from torch import nn

    torch.manual_seed(number)
    trained = nn.Sequential(nn.Linear(2, 2), nn.BatchNorm1d(2))
    hooked = nn.Linear(2, 2)
    optimizer = torch.optim.Adam(trained.parameters())
    trained(torch.rand(4, 2)).sum().backward()
    optimizer.step()
    hooked.register_forward_hook(lambda module, given, result: result)
    return {
        "trained": trained,
        "optimizer": optimizer,
        "hooked": hooked,
        "lstm": nn.LSTM(2, 2),
        "attention": nn.TransformerEncoderLayer(2, 1, 2),
    }


def tokenizers(number):
    import torch
    import transformers
    from tokenizers import Tokenizer, models

    words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", *sorted(set(" ".join(texts(number)).split()))]
    vocabulary = {word: at for at, word in enumerate(words)}
    bare = Tokenizer(models.WordPiece(vocabulary, unk_token="[UNK]"))
    bert = transformers.BertTokenizer(vocab=vocabulary)
    bert.add_special_tokens({"additional_special_tokens": ["<a>", "<b>", "<c>"]})
    bert(texts(number), padding=True)
    torch.manual_seed(number)
    config = transformers.BertConfig(
        vocab_size=9, hidden_size=2, num_hidden_layers=1, num_attention_heads=1, intermediate_size=2
    )
    return {
        "bare": bare,
        "bert": bert,
        "fast": transformers.PreTrainedTokenizerFast(tokenizer_object=bare, pad_token="[PAD]"),
        "bytes": transformers.ByT5Tokenizer(extra_ids=5 + number),
        "vocabulary": bare.get_vocab(),
        "model": transformers.BertForMaskedLM(config),
    }


if __name__ == "__main__":
    builds = [
        {name: model for kind in sys.argv[1:] for name, model in globals()[kind](number).items()}
        for number in (1, 1, 2)
    ]
    print(json.dumps({name: [Hasher([]).digest(build[name]) for build in builds] for name in builds[0]}))
