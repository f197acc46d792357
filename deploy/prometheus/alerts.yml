# Alerts for one Mobula cluster. The description of each alert says what to do.
groups:
  - name: mobula
    rules:
      - alert: MobulaNodeDown
        expr: up{job="mobula"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} does not answer.
          description: Read its log with "journalctl -u 'mobula-*'". If the machine is gone for good, remove it from targets.yml.

      - alert: MobulaMajorityOfServersLost
        expr: avg(up{job="mobula", role="server"}) <= 0.5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No majority of the servers answers, so the cluster's nodes stop.
          description: Start the missing servers. If their disks are lost, run "mobula controlplane recover" on the remaining servers.

      - alert: MobulaSeveralClusters
        expr: count(count by (SessionName) (ray_node_cpu_count{job="mobula"})) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The nodes form {{ $value }} separate clusters.
          description: Only the first server may run "mobula up". Join the other servers with "mobula join --control", in empty directories.

      - alert: MobulaMemoryNearlyFull
        expr: ray_node_mem_used{job="mobula"} / ray_node_mem_total{job="mobula"} > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory, and kills workers above 95%.
          description: Find the largest workers with "mobula usage --workers". Let their tasks request memory, so that fewer run at a time.

      - alert: MobulaObjectStoreNearlyFull
        expr: >-
          ray_object_store_used_memory{job="mobula"}
          / (ray_object_store_used_memory{job="mobula"} + ray_object_store_available_memory{job="mobula"}) > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The object store at {{ $labels.instance }} is {{ $value | humanizePercentage }} full, so new objects wait or are spilled.
          description: Find what holds the objects with "mobula memory". Drop those refs, or raise --store-bytes.

      - alert: MobulaTasksDoNotStart
        expr: >-
          sum by (Name) (ray_tasks{job="mobula", State="PENDING_NODE_ASSIGNMENT"}) > 0
          unless sum by (Name) (ray_tasks{job="mobula", State=~"RUNNING.*"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Tasks of {{ $labels.Name }} are queued, and none of them runs.
          description: Run "mobula summary --all" to see what they wait for. Add a node that has those resources, or stop the job.

      - alert: MobulaCheckpointTableNearlyFull
        expr: max(ray_checkpoint_table_utilization{job="mobula"}) >= 80
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The table of checkpoints is {{ $value }}% full. When it is full, durable calls cannot make a state larger.
          description: Keep less in the checkpoints, or let the actors that are no longer needed exit.
