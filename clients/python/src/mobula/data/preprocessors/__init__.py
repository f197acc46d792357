"""Preprocessors: transformations of columns that learn from one dataset and apply to others, or to single batches."""

from mobula.data.preprocessors._base import Chain, Preprocessor, PreprocessorNotFittedException
from mobula.data.preprocessors._categories import (
    Categorizer,
    LabelEncoder,
    MultiHotEncoder,
    OneHotEncoder,
    OrdinalEncoder,
)
from mobula.data.preprocessors._features import Concatenator, SimpleImputer, Tokenizer, TorchVisionPreprocessor
from mobula.data.preprocessors._numbers import (
    CustomKBinsDiscretizer,
    MaxAbsScaler,
    MinMaxScaler,
    Normalizer,
    PowerTransformer,
    RobustScaler,
    StandardScaler,
    UniformKBinsDiscretizer,
)
from mobula.data.preprocessors._vectorizers import CountVectorizer, FeatureHasher, HashingVectorizer

__all__ = [
    "CountVectorizer",
    "FeatureHasher",
    "HashingVectorizer",
    "Categorizer",
    "Chain",
    "Concatenator",
    "CustomKBinsDiscretizer",
    "LabelEncoder",
    "MaxAbsScaler",
    "MinMaxScaler",
    "MultiHotEncoder",
    "Normalizer",
    "OneHotEncoder",
    "OrdinalEncoder",
    "PowerTransformer",
    "Preprocessor",
    "PreprocessorNotFittedException",
    "RobustScaler",
    "SimpleImputer",
    "StandardScaler",
    "Tokenizer",
    "TorchVisionPreprocessor",
    "UniformKBinsDiscretizer",
]
