# A RayCluster with a head and one worker. Only the image and authOptions differ from a manifest for Ray.
apiVersion: ray.io/v1
kind: RayCluster
metadata:
  name: example
spec:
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
            resources:
              requests: {cpu: 250m, memory: 512Mi}
              limits: {cpu: 1, memory: 2Gi}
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
