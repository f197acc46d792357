# Each node is a batch job. Run "mobula autoscale --config autoscaler.yaml" beside the cluster's head.
provider: command
launch: [sbatch, "--job-name={name}", "--cpus-per-task={cpus}", "--signal=B:TERM@60", "--wrap=exec {join}"]
terminate: [scancel, "--name={name}"]
list: [squeue, --me, --noheader, "--format=%j"]
idle_timeout: 5m
start_timeout: 12h # A job may wait in the queue for that long.
groups:
  - {name: cpu, cpus: 4, max: 20}
