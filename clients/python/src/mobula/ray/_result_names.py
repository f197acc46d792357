"""Ray's constants for the columns of results (``ray.tune.result``, ``ray.air.constants``)."""

import os

from mobula.tune._progress import AUTO_RESULT_KEYS as AUTO_RESULT_KEYS

DEFAULT_METRIC = "_metric"
DEFAULT_RESULTS_DIR = os.path.expanduser("~/ray_results")
DONE = "done"
EPISODE_REWARD_MEAN = "episode_reward_mean"
EPISODES_TOTAL = "episodes_total"
MEAN_ACCURACY = "mean_accuracy"
MEAN_LOSS = "mean_loss"
SHOULD_CHECKPOINT = "should_checkpoint"
TIMESTEPS_THIS_ITER = "timesteps_this_iter"
TIMESTEPS_TOTAL = "timesteps_total"
TIME_THIS_ITER_S = "time_this_iter_s"
TIME_TOTAL_S = "time_total_s"
TRAINING_ITERATION = "training_iteration"
TRIAL_ID = "trial_id"

TrainingResult = dict
"""What ``_train`` returned in the first generation of the API."""
