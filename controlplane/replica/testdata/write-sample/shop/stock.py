"""An actor class that is stored as source, so that every version of Python can restart it."""


class Stock:
    """Counts the items on a shelf."""

    def __init__(self, items: int) -> None:
        self.items = items

    def add(self, items: int) -> int:
        """Returns the new number of items."""
        self.items += items
        return self.items
