#!/usr/bin/env bash
# Usage: install.sh PACKAGES KEY
#
# Lays Slurm's programs and the cluster's configuration over the files of one test host, and starts munged with the key.
# The GPUs are not real: nvidia-smi is a script that lists two. Slurm enforces no limits, because it gets no control groups.
set -euo pipefail
packages=$1 key=$2
if [[ ! -d /run/machine ]]; then
  echo "$0 changes mounts, so it runs only on a test host" >&2
  exit 2
fi

mount -t tmpfs -o ro none /sys/fs/cgroup
mkdir -p /run/{etc/slurm,usr/bin,usr/sbin,scratch,munge,slurm,gpus}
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
cp /etc/resolv.conf /run/etc
printf '%s\n' '127.0.0.1 localhost' '10.77.0.1 node1' '10.77.0.2 node2' '10.77.0.3 login' >/run/etc/hosts
echo 'CgroupPlugin=cgroup/v1' >/run/etc/slurm/cgroup.conf
echo 'Name=gpu File=/run/gpus/nvidia[0-1]' >/run/etc/slurm/gres.conf
cp "$(dirname "$0")/slurm.conf" /run/etc/slurm
mount -t overlay -o lowerdir=/run/etc:/etc none /etc
mount -t overlay -o "lowerdir=/run/usr:$packages/usr:/usr" none /usr

[[ -e $key ]] || mungekey --create --keyfile "$key"
munged --force --key-file "$key" --log-file /run/slurm/munged.log --seed-file /run/munge/seed
