#!/bin/bash
# Runs a command on a Mobula cluster that lasts as long as the job: sbatch job.sbatch python train.py
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --cpus-per-task=2

head=$(scontrol show hostnames "$SLURM_JOB_NODELIST" | head -n 1)
port=$((20000 + SLURM_JOB_ID % 10000)) # Jobs may share a machine, so each has its own port.

srun ray symmetric-run --address "$head:$port" --min-nodes "$SLURM_JOB_NUM_NODES" -- "$@"
