"""What goes over a session's socket.

These are the frames, the connection that carries them, and the inner loops, in C where it was built.
"""
