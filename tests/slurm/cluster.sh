#!/usr/bin/env bash
# Usage: cluster.sh COMMAND...
#
# Starts a real Slurm cluster, runs the command on its login machine, and exits with the command's status. It needs root, and Slurm's
# packages in .bin/slurm, which `make slurm-test` unpacks.
#
#   login  10.88.0.1   munged, slurmctld and the command
#   node1  10.88.0.11  slurmd, which offers 4 CPUs and 2 GPUs
#   node2  10.88.0.12  likewise
#
# Each machine has its own network, host name, process ids and $TMPDIR. All machines share $HOME. The network has no route out. $HOME,
# $TMPDIR and Slurm's files are in memory, and the kernel removes them and kills all processes when the command has exited.
#
# The GPUs are not real: nvidia-smi is a script that lists two. Slurm enforces no limits, because it gets no control groups.
set -euo pipefail
self=$(realpath "$0")
packages=$(realpath -m "$(dirname "$self")/../../.bin/slurm")
nodes=(node1 node2)

# mount_files lays Slurm's programs and this cluster's configuration over those of the machine.
mount_files() {
  mount -t tmpfs none /run
  mount -t tmpfs -o ro none /sys/fs/cgroup
  mkdir -p /run/{etc/slurm,usr/bin,usr/sbin,home,scratch,munge,slurm,gpus}
  ln -s /dev/null /run/gpus/nvidia0 # Slurm wants device files, with different numbers.
  ln -s /dev/zero /run/gpus/nvidia1
  for program in slurmctld slurmd slurmstepd; do # Debian's installation scripts would create these links.
    ln -s "$program-wlm" "/run/usr/sbin/$program"
  done
  cat >/run/usr/bin/nvidia-smi <<'END'
#!/bin/sh
test "$1" = -L && printf 'GPU %d: NVIDIA H200 (UUID: GPU-%d)\n' 0 0 1 1
END
  chmod +x /run/usr/bin/nvidia-smi
  printf '%s\n' '127.0.0.1 localhost' '10.88.0.1 login' '10.88.0.11 node1' '10.88.0.12 node2' >/run/etc/hosts
  echo 'nameserver 127.0.0.1' >/run/etc/resolv.conf
  echo 'CgroupPlugin=cgroup/v1' >/run/etc/slurm/cgroup.conf
  echo 'Name=gpu File=/run/gpus/nvidia[0-1]' >/run/etc/slurm/gres.conf
  cp "$(dirname "$self")/slurm.conf" /run/etc/slurm
  mount -t overlay -o lowerdir=/run/etc:/etc none /etc
  mount -t overlay -o "lowerdir=/run/usr:$packages/usr:/usr" none /usr
}

start_controller() {
  hostname login
  ip link set lo up
  ip link add switch type bridge
  ip address add 10.88.0.1/24 dev switch
  ip link set switch up
  mungekey --create --keyfile /run/munge/key
  munged --force --key-file /run/munge/key --log-file /run/slurm/munged.log --seed-file /run/munge/seed
  slurmctld -D &>/run/slurm/slurmctld.log &
}

# start_node starts the machine $1. Its shell stays as process 1, which reaps orphans.
start_node() {
  ip netns add "$1"
  ip link add "$1" type veth peer name eth0 netns "$1"
  ip link set "$1" master switch up
  ip -n "$1" address add "10.88.0.1${1#node}/24" dev eth0
  ip -n "$1" link set lo up
  ip -n "$1" link set eth0 up
  # shellcheck disable=SC2016 # The inner shell expands $0.
  nsenter --net="/run/netns/$1" unshare --uts --mount --pid --kill-child --mount-proc \
    bash -ec 'hostname "$0"; mount -t tmpfs none /run/scratch; slurmd -D & wait' "$1" &>"/run/slurm/$1.log" &
}

await_nodes() {
  local deadline=$((SECONDS + 60))
  until [[ $(sinfo --noheader --states idle --responding --format %D 2>/dev/null) == "${#nodes[@]}" ]]; do
    if ((SECONDS > deadline)); then
      echo "Slurm has not started within a minute." >&2
      tail -n 20 /run/slurm/*.log >&2
      exit 1
    fi
    sleep 0.2
  done
}

if (($# == 0)); then
  echo "usage: $0 COMMAND..." >&2
  exit 2
elif [[ ! -d $packages/usr ]]; then
  echo "$packages is missing: run make slurm-test" >&2
  exit 1
elif [[ $$ != 1 || ${SLURM_TEST_CLUSTER:-} != starting ]]; then
  SLURM_TEST_CLUSTER=starting exec unshare --net --mount --uts --ipc --pid --kill-child --mount-proc "$self" "$@"
fi

unset "${!SLURM_@}" "${!SBATCH_@}" "${!XDG_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export SLURM_TEST_CLUSTER=running HOME=/run/home TMPDIR=/run/scratch PATH=$PATH:/usr/sbin
mount_files
start_controller
for node in "${nodes[@]}"; do
  start_node "$node"
done
await_nodes
"$@"
