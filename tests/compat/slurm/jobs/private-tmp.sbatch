#!/bin/bash
# One node, whose temporary directory other jobs cannot see. Slurm's plugin job_container/tmpfs does that, but needs control groups.
exec unshare --mount bash -es -- "$@" <<'END'
mount -t tmpfs none "$TMPDIR"
ray start --head --port=$((6379 + SLURM_JOB_ID)) --dashboard-port=0
python -u program.py --nodes 1 "$@"
ray status
ray stop
END
