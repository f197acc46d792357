"""Sampling of episodes: environments, the runner that steps them, and the group of runners in actors."""
