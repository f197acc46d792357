"""The bridge, which runs Ray's own libraries, unchanged from its wheel, on Mobula's core.

Use ``python -m mobula.ray --libraries=ray``.

The libraries are pure Python. They use Ray's public core API, which Mobula has, and some dozens of private names, which
the bridge adds. Ray's compiled core is never loaded.

| File | Job |
|---|---|
| finder | chooses for each module between the wheel and Mobula |
| names | the tables of private names, and what stands for each |
| authentication, cluster, worker, streams, series, loopback | what stands for them |
| serve_status, train_status, tune_status | show those libraries on the dashboard |
| serve_routes | answers a node's HTTP routes for Ray's Serve |

To support another release of Ray, add it to
``_wheel.SUPPORTED``, run ``make bridge-test``, and add to ``names`` what the errors name.
"""
