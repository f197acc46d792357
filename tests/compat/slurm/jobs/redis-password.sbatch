#!/bin/bash
# An old script: the nodes and the program share a new password, and the head has a temporary directory of its own.
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1

password=$(uuidgen)
head=$(hostname)

srun -N1 -n1 -w "$head" ray start --head --port=6379 --redis-password="$password" --temp-dir="$TMPDIR/ray-$SLURM_JOB_ID" --block &
until ray status &>/dev/null; do sleep 0.5; done
eval "${BEFORE_WORKERS:-}"
srun -N1 -n1 -x "$head" ray start --address="$head:6379" --redis-password="$password" --block &

python -u program.py --address "$head:6379" --redis-password "$password" "$@"
