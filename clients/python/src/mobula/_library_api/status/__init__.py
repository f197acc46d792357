"""The status documents that the dashboard shows. Mobula's libraries and the bridge to Ray's share this code.

`publisher` sends a document. `data`, `training`, `trials` and `deployments` build those of Data, Train, Tune and Serve.
"""
