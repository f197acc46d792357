"""The protocol on a session's socket.

This package has the frames, the connection that carries them, and the inner loops. The loops run in C if the extension
was built.
"""
