# The output of `serve build shop:app` of Ray 2.60 for the application in test_serve_files.py, with a loopback address and any free port.

proxy_location: EveryNode

http_options:
  host: 127.0.0.1
  port: 0

grpc_options:
  port: 9000
  grpc_servicer_functions: []
  enable_reflection: true

logging_config:
  encoding: TEXT
  log_level: INFO
  logs_dir: null
  enable_access_log: true
  additional_log_standard_attrs: []

applications:
- name: app1
  route_prefix: /
  import_path: shop:app
  runtime_env: {}
  deployments:
  - name: Stock
    num_replicas: null
    autoscaling_config:
      min_replicas: 1
      max_replicas: 100
      target_ongoing_requests: 2.0
  - name: Shop
    user_config:
      price: 1
    ray_actor_options:
      runtime_env:
        env_vars:
          SHOP_THREADS: '2'
      num_cpus: 0.5
