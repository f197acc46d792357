"""Makes the programs that tests start connect through the gateway too.

The plug-in puts this folder on their PYTHONPATH.
"""

import os

if "MOBULA_TEST_NETWORK" in os.environ and "MOBULA_ROLE" not in os.environ:  # A worker has a role.
    import redirect

    redirect.install()
