"""Training on machines that are replaced again and again."""
