# A RayService. Its requests go to the service greeter-serve-svc, at port 8000.
apiVersion: v1
kind: ConfigMap
metadata:
  name: greeter
data:
  greeter.py: |
    import os
    from ray import serve

    @serve.deployment
    class Greeter:
        def __init__(self):
            self.greeting = "Hello"

        def reconfigure(self, config):
            self.greeting = config["greeting"]

        def __call__(self, request):
            return f"{self.greeting} from {os.environ['RAY_CLUSTER_NAME']}"

    app = Greeter.bind()
---
apiVersion: ray.io/v1
kind: RayService
metadata:
  name: greeter
spec:
  serveConfigV2: |
    applications:
      - name: greeter
        import_path: greeter:app
        route_prefix: /
        deployments:
          - name: Greeter
            num_replicas: 2
            user_config: {greeting: Hello}
            ray_actor_options: {num_cpus: 0.5}
  rayClusterConfig:
    rayVersion: "2.60.0"
    authOptions:
      mode: token
    headGroupSpec:
      rayStartParams: {}
      template:
        spec:
          containers:
            - name: ray-head
              image: mobula:dev
              workingDir: /code
              resources:
                requests: {cpu: 250m, memory: 512Mi}
                limits: {cpu: 1, memory: 2Gi}
              volumeMounts:
                - {name: code, mountPath: /code}
          volumes:
            - name: code
              configMap: {name: greeter}
    workerGroupSpecs:
      - groupName: workers
        replicas: 1
        minReplicas: 0
        maxReplicas: 5
        rayStartParams: {}
        template:
          spec:
            containers:
              - name: ray-worker
                image: mobula:dev
                workingDir: /code
                resources:
                  requests: {cpu: 250m, memory: 512Mi}
                  limits: {cpu: 1, memory: 2Gi}
                volumeMounts:
                  - {name: code, mountPath: /code}
            volumes:
              - name: code
                configMap: {name: greeter}
