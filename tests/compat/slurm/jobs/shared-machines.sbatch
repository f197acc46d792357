#!/bin/bash
# For machines that other jobs use too: the port depends on the job, and "ray stop" runs before and after the program.
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
set -e

port=$((6379 + SLURM_JOB_ID))
srun ray stop --force
srun -N1 -n1 -w "$(hostname)" ray start --head --port="$port" --block &
srun -N1 -n1 -x "$(hostname)" ray start --address="$(hostname):$port" --block &
until ray status &>/dev/null; do sleep 0.5; done

python -u program.py --address auto "$@"

srun --overlap ray stop
wait
