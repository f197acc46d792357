"""The benchmark runner. tests/bench/results/README.md explains how to use it."""
