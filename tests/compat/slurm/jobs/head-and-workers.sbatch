#!/bin/bash
# One step for each node, on Ray's default ports. The script never stops the nodes.
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --cpus-per-task=2

machines=($(scontrol show hostnames "$SLURM_JOB_NODELIST"))
head_ip=$(srun -N1 -n1 -w "${machines[0]}" hostname --ip-address)

srun -N1 -n1 -w "${machines[0]}" \
  ray start --head --node-ip-address="$head_ip" --port=6379 --num-cpus "$SLURM_CPUS_PER_TASK" --num-gpus 0 --block &
sleep 10

for machine in "${machines[@]:1}"; do
  srun -N1 -n1 -w "$machine" ray start --address "$head_ip:6379" --num-cpus "$SLURM_CPUS_PER_TASK" --num-gpus 0 --block &
done

python -u program.py --address "$head_ip:6379" "$@"
