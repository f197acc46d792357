"""What must hold when things go wrong, one named test for each scenario.

`make scenarios` runs them and writes README.md.
"""
