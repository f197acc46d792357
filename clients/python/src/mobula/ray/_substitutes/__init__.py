"""Private modules of Ray that programs need without the bridge. With it, they come from Ray's wheel.

``_frameworks.SUBSTITUTES`` gives their names in Ray.
"""
