#!/bin/bash
# The head and the worker start at the same time, and the program goes through the Jobs API.
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1

head=$(hostname)
srun -N1 -n1 -w "$head" ray start --head --dashboard-host=0.0.0.0 --block &
srun -N1 -n1 -x "$head" ray start --address="$head:6379" --block &
until [[ $(ray status 2>/dev/null | grep -c node_) == "$SLURM_JOB_NUM_NODES" ]]; do sleep 0.5; done

ray job submit --address "http://$head:8265" -- python -u "$PWD/program.py" "$@"
