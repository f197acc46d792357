# Unit tests of the alerts, for "promtool test rules". Each has a series that must raise the alert, and one that must not.
rule_files:
  - ../../deploy/prometheus/alerts.yml

tests:
  - name: one server of three is lost, and then a second
    interval: 1m
    input_series:
      - { series: 'up{job="mobula", role="server", instance="a"}', values: 0x20 }
      - { series: 'up{job="mobula", role="server", instance="b"}', values: 1x9 0x10 }
      - { series: 'up{job="mobula", role="server", instance="c"}', values: 1x20 }
      - { series: 'up{job="mobula", role="member", instance="d"}', values: 1 0 1x18 }
      - { series: 'up{job="other", role="server", instance="e"}', values: 0x20 }
    alert_rule_test:
      - eval_time: 5m
        alertname: MobulaNodeDown
        exp_alerts:
          - exp_labels: { severity: warning, job: mobula, role: server, instance: a }
            exp_annotations:
              summary: The node at a does not answer.
              description: Read its log with "journalctl -u 'mobula-*'". If the machine is gone for good, remove it from targets.yml.
      - eval_time: 9m
        alertname: MobulaMajorityOfServersLost
      - eval_time: 11m
        alertname: MobulaMajorityOfServersLost
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: No majority of the servers answers, so the cluster's nodes stop.
              description: Start the missing servers. If their disks are lost, run "mobula controlplane recover" on the remaining servers.

  - name: a third node starts a cluster of its own
    interval: 1m
    input_series:
      - { series: 'ray_node_cpu_count{job="mobula", instance="a", SessionName="one"}', values: 8x30 }
      - { series: 'ray_node_cpu_count{job="mobula", instance="b", SessionName="one"}', values: 8x30 }
      - { series: 'ray_node_cpu_count{job="mobula", instance="c", SessionName="two"}', values: _x15 8x15 }
    alert_rule_test:
      - eval_time: 14m
        alertname: MobulaSeveralClusters
      - eval_time: 30m
        alertname: MobulaSeveralClusters
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The nodes form 2 separate clusters.
              description: Only the first server may run "mobula up". Join the other servers with "mobula join --control", in empty directories.

  - name: one node is short of memory, and the other of room in its store
    interval: 1m
    input_series:
      - { series: 'ray_node_mem_used{job="mobula", instance="a"}', values: 92x20 }
      - { series: 'ray_node_mem_total{job="mobula", instance="a"}', values: 100x20 }
      - { series: 'ray_node_mem_used{job="mobula", instance="b"}', values: 92x20 }
      - { series: 'ray_node_mem_total{job="mobula", instance="b"}', values: 200x20 }
      - { series: 'ray_object_store_used_memory{job="mobula", instance="a"}', values: 80x20 }
      - { series: 'ray_object_store_available_memory{job="mobula", instance="a"}', values: 20x20 }
      - { series: 'ray_object_store_used_memory{job="mobula", instance="b"}', values: 95x20 }
      - { series: 'ray_object_store_available_memory{job="mobula", instance="b"}', values: 5x20 }
    alert_rule_test:
      - eval_time: 20m
        alertname: MobulaMemoryNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: mobula, instance: a }
            exp_annotations:
              summary: The node at a uses 92% of its memory, and kills workers above 95%.
              description: Find the largest workers with "mobula usage --workers". Let their tasks request memory, so that fewer run at a time.
      - eval_time: 20m
        alertname: MobulaObjectStoreNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: mobula, instance: b }
            exp_annotations:
              summary: The object store at b is 95% full, so new objects wait or are spilled.
              description: Find what holds the objects with "mobula memory". Drop those refs, or raise --store-bytes.

  - name: one function never starts, and the other only has a backlog
    interval: 1m
    input_series:
      - { series: 'ray_tasks{job="mobula", instance="a", Name="train", State="PENDING_NODE_ASSIGNMENT"}', values: 1x20 }
      - { series: 'ray_tasks{job="mobula", instance="a", Name="train", State="FINISHED"}', values: 3x20 }
      - { series: 'ray_tasks{job="mobula", instance="a", Name="parse", State="PENDING_NODE_ASSIGNMENT"}', values: 900x20 }
      - { series: 'ray_tasks{job="mobula", instance="b", Name="parse", State="RUNNING_IN_RAY_GET"}', values: 8x20 }
    alert_rule_test:
      - eval_time: 20m
        alertname: MobulaTasksDoNotStart
        exp_alerts:
          - exp_labels: { severity: warning, Name: train }
            exp_annotations:
              summary: Tasks of train are queued, and none of them runs.
              description: Run "mobula summary --all" to see what they wait for. Add a node that has those resources, or stop the job.

  - name: the table of checkpoints fills up
    interval: 1m
    input_series:
      - { series: 'ray_checkpoint_table_utilization{job="mobula", instance="a"}', values: 70x9 85x10 }
      - { series: 'ray_checkpoint_table_utilization{job="mobula", instance="b"}', values: 0x20 }
    alert_rule_test:
      - eval_time: 9m
        alertname: MobulaCheckpointTableNearlyFull
      - eval_time: 20m
        alertname: MobulaCheckpointTableNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The table of checkpoints is 85% full. When it is full, durable calls cannot make a state larger.
              description: Keep less in the checkpoints, or let the actors that are no longer needed exit.
