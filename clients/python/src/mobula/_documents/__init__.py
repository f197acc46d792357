"""The status documents of Tune, Train and Serve, which the dashboard shows.

Mobula's libraries and the bridge to Ray's share this code.
"""
