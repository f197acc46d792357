"""Callbacks that connect Tune with other packages. Each module needs the package that it is named after."""
