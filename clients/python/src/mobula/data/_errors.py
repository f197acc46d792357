"""The errors of datasets."""


class RecomputationError(RuntimeError):
    """Rows were computed again after a worker or a node was lost, and differ so much that the run would lose or repeat rows."""
