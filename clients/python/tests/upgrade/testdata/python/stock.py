"""A class that its actor imports from a stored working directory."""


class Stock:
    def __init__(self, catalogue):
        self.catalogue = catalogue
        self.count = 0
        self.supplier = None

    def add(self, supplier=None):
        self.count += 1
        self.supplier = supplier or self.supplier
        return self.count, len(self.catalogue), self.supplier

    def __checkpoint__(self):
        return self.count, self.supplier

    def __restore__(self, state):
        self.count, self.supplier = state
