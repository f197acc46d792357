{{- if not (regexMatch "^[a-z][-a-z0-9]{0,31}$" .Release.Name) }}
{{- fail "The name of the release becomes part of DNS names: use at most 32 lower-case letters, digits and hyphens, and begin with a letter." }}
{{- end }}
{{- $name := printf "%s-server" .Release.Name }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- if gt (int $running) (int .Values.servers.replicas) }}
{{- fail "servers.replicas cannot be lowered, because the remaining server would have no majority." }}
{{- end }}
{{- $node := deepCopy .Values.servers }}
{{- if not (hasKey $node "affinity") }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "mobula.serverSelector" . | fromYaml)) }}
{{- $_ := set $node "affinity" (dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)))) }}
{{- end }}
{{- $args := list "up"
  (printf "--servers=%s" (include "mobula.servers" .))
  (printf "--advertise=$(POD_NAME).%s" (include "mobula.serverSuffix" .))
  "--server-secret-file=/etc/mobula/server-secret"
  "--dashboard-host=0.0.0.0"
  "--labels=mobula.dev/instance=$(POD_NAME)" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "mobula.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.servers.replicas }}
  # No server becomes ready before it has heard from the others, so they must start together.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "mobula.serverSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "mobula.serverSelector" . | nindent 8 }}
      {{- with $node.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "mobula.podSpec" (dict "root" . "node" $node "server" true "args" $args) | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $node.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $node.storage.size }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "mobula.labels" . | nindent 4 }}
spec:
  # This Service gives each server its DNS name, which the others need before the server is ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "mobula.serverSelector" . | nindent 4 }}
  ports:
    - {name: nodes, port: 6380, targetPort: nodes}
{{- if gt (int .Values.servers.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "mobula.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "mobula.serverSelector" . | nindent 6 }}
{{- end }}
