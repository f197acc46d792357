"""Breakpoints in workers, and the replay of failed tasks. docs/adr/0044-debugging.md explains the design."""
