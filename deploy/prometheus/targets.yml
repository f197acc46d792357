# The metrics port of each node. Prometheus notices changes to this file without a restart.
- labels: { role: server }
  targets: [10.0.0.1:8080, 10.0.0.2:8080, 10.0.0.3:8080]
- labels: { role: member }
  targets: [10.0.0.4:8080]
