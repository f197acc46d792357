# A RayJob: KubeRay creates a cluster, submits the program, and deletes the cluster when the program has finished.
apiVersion: v1
kind: ConfigMap
metadata:
  name: squares
data:
  squares.py: |
    import os
    import ray

    @ray.remote
    def square(n):
        return n * n

    ray.init()
    count = int(os.environ["COUNT"])
    print("The sum is", sum(ray.get([square.remote(n) for n in range(count)])))
---
apiVersion: ray.io/v1
kind: RayJob
metadata:
  name: squares
spec:
  entrypoint: python /code/squares.py
  runtimeEnvYAML: |
    env_vars:
      COUNT: "100"
  shutdownAfterJobFinishes: true
  rayClusterSpec:
    rayVersion: "2.60.0"
    authOptions:
      mode: token
    headGroupSpec:
      rayStartParams:
        num-cpus: "0" # Tasks run on the workers.
      template:
        spec:
          containers:
            - name: ray-head
              image: mobula:dev
              resources:
                requests: {cpu: 250m, memory: 512Mi}
                limits: {cpu: 1, memory: 2Gi}
              volumeMounts:
                - {name: code, mountPath: /code}
          volumes:
            - name: code
              configMap: {name: squares}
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
                resources:
                  requests: {cpu: 250m, memory: 512Mi}
                  limits: {cpu: 1, memory: 2Gi}
