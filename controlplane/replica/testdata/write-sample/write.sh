#!/usr/bin/env bash
# Usage: write.sh CHECKOUT NAME
#
# Writes the samples NAME.zip and NAME.backup beside this folder, with bin/mobula and the Python client of a checkout after `make python`.
# It needs root, zip, and a /usr/bin/python3 of the same version as that checkout's .venv.
#
# The node runs in namespaces of its own, with the host name "sample", an empty environment and all files below /srv.
# So the samples contain nothing of the machine that writes them.
set -euo pipefail
if (($$ != 1)); then
  exec unshare --uts --net --mount --pid --fork --kill-child --mount-proc env -i PATH=/usr/sbin:/usr/bin bash "$0" "$@"
fi
checkout=$(realpath "$1") name=$2 here=$(realpath "$(dirname "$0")")
samples=${here%/*}

hostname sample
ip link set lo up
mount -t tmpfs tmpfs /srv
python3 -m venv --without-pip /srv/venv
cp -r "$checkout"/clients/python/src/mobula "$checkout"/.venv/lib/python*/site-packages/{cloudpickle,google} /srv/venv/lib/python*/site-packages
cp "$checkout/bin/mobula" /srv/venv/bin
cp -r "$here/shop" "$here/fill.py" /srv
mkdir /srv/tmp
cd /srv/shop
export PATH=/srv/venv/bin:$PATH HOME=/srv TMPDIR=/srv/tmp MOBULA_ADDRESS=/srv/node

mobula up --detach --dir /srv/node --shards 2 --cpus 2 --gpus 0 --memory 1GiB --store-bytes 64MiB --resource disk=2 --dashboard-port 8265
PYTHONPATH=. python3 /srv/fill.py
# The node has no printer, so the submission waits.
mobula submit --no-wait --submission-id nightly --entrypoint-resources '{"printer": 1}' --working-dir . --env STAGE=night -- sh report.sh
mobula submission status nightly
mobula backup "$samples/$name.backup"

# A killed node records no shutdown. Its workers exit with the namespace.
cd /srv/node
kill -KILL "$(<pid)"
ls -R
rm -f "$samples/$name.zip"
zip -q -9 -X -r "$samples/$name.zip" node control
