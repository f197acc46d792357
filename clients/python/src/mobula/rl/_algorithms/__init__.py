"""The algorithms. Each file has one: its settings, its loss, and how it uses the runners."""
