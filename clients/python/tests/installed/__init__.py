"""Tests of the built wheel, in environments that have only what a user would install."""
