"""Blocks, which are Arrow tables, within one process: their columns, their other forms, their groups."""
