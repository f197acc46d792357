"""The older RaySGD API.

Each worker has an operator with the model and the data, and the program calls ``train`` for each epoch.
"""

from mobula.train.sgd._operator import BATCH_COUNT, BATCH_SIZE, NUM_SAMPLES, TrainingOperator
from mobula.train.sgd._trainer import TorchTrainer

__all__ = ["BATCH_COUNT", "BATCH_SIZE", "NUM_SAMPLES", "TorchTrainer", "TrainingOperator"]
