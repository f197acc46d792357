{{- range $name, $group := .Values.groups }}
{{- $args := list "join" (include "mobula.servers" $) (printf "--labels=ray.io/node-group=%s,mobula.dev/instance=$(POD_NAME)" $name) }}
{{- $selector := printf "%s\napp.kubernetes.io/component: member\nmobula.dev/group: %q" (include "mobula.selector" $) $name }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels:
    {{- include "mobula.labels" $ | nindent 4 }}
spec:
  replicas: {{ int $group.replicas }}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
      {{- with $group.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "mobula.podSpec" (dict "root" $ "node" $group "server" false "args" $args) | nindent 6 }}
{{- end }}
