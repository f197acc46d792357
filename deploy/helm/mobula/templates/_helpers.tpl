{{/* The labels that select all pods of the release. */}}
{{- define "mobula.selector" -}}
app.kubernetes.io/name: mobula
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "mobula.serverSelector" -}}
{{ include "mobula.selector" . }}
app.kubernetes.io/component: server
{{- end }}

{{/* The labels of objects. Pods do not get them, or each new version of the chart would restart all pods. */}}
{{- define "mobula.labels" -}}
{{ include "mobula.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "mobula.secretName" -}}
{{ .Values.existingSecret | default .Release.Name }}
{{- end }}

{{/* What follows the name of a server's pod in its address. The address stays the same when the pod gets a new IP address. */}}
{{- define "mobula.serverSuffix" -}}
{{ .Release.Name }}-server.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:6380
{{- end }}

{{/* The addresses of all servers, separated by commas. */}}
{{- define "mobula.servers" -}}
{{- range $i := until (int .Values.servers.replicas) -}}
{{ if $i }},{{ end }}{{ $.Release.Name }}-server-{{ $i }}.{{ include "mobula.serverSuffix" $ }}
{{- end -}}
{{- end }}

{{/*
The spec of a pod that runs a node. The argument is a dictionary:
  root    the top-level context
  node    the values of the servers or of one group
  server  whether the node is a server
  args    the subcommand of mobula, with the flags of that role
*/}}
{{- define "mobula.podSpec" -}}
{{- $values := .root.Values -}}
{{- $addShm := true -}}
{{- range .node.volumeMounts -}}
{{- if eq (clean (toString .mountPath)) "/dev/shm" }}{{ $addShm = false }}{{ end -}}
{{- end -}}
# A Service named "mobula" would otherwise add variables whose names begin with MOBULA_.
enableServiceLinks: false
{{- with $values.serviceAccountName }}
serviceAccountName: {{ . | quote }}
{{- else }}
automountServiceAccountToken: false
{{- end }}
terminationGracePeriodSeconds: {{ add $values.drainTimeoutSeconds 15 }}
securityContext:
  runAsNonRoot: true
  runAsUser: {{ int $values.user }}
  runAsGroup: {{ int $values.user }}
  fsGroup: {{ int $values.user }}
  # The default policy would make the node's directory writable for the group at each mount, and a node refuses such a directory.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with $values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $key, $value := pick .node "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{ $key }}: {{ toJson $value }}
{{- end }}
containers:
  - name: mobula
    image: {{ printf "%s:%s" $values.image.repository $values.image.tag | quote }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    command: [mobula]
    args:
      {{- range .args }}
      - {{ quote . }}
      {{- end }}
      - --dir=/var/lib/mobula/node
      - --listen=0.0.0.0:6380
      - --secret-file=/etc/mobula/token
      - --join-timeout=10m
      - --drain-timeout={{ int $values.drainTimeoutSeconds }}s
      - --cpus={{ .node.cpus }}
      - --health-address=0.0.0.0:52365
      - --metrics-host=0.0.0.0
      - --metrics-port=8080
      {{- range .node.extraArgs }}
      - {{ quote . }}
      {{- end }}
    env:
      - name: POD_NAME
        valueFrom:
          fieldRef:
            fieldPath: metadata.name
      # Commands and programs that are run with `kubectl exec` use this node.
      - name: MOBULA_ADDRESS
        value: unix:/var/lib/mobula/node/node.sock
      {{- if and .server $values.leaseSeconds }}
      # An image of an earlier version would refuse the flag --lease.
      - name: MOBULA_LEASE
        value: {{ int $values.leaseSeconds }}s
      {{- end }}
      {{- range .node.env }}
      - {{ toJson . }}
      {{- end }}
    {{- with .node.envFrom }}
    envFrom: {{ toJson . }}
    {{- end }}
    ports:
      - {name: nodes, containerPort: 6380}
      - {name: health, containerPort: 52365}
      - {name: metrics, containerPort: 8080}
      {{- if .server }}
      - {name: http, containerPort: 8265}
      {{- end }}
    # The health port opens when the node has joined, so this limit is above --join-timeout.
    startupProbe:
      httpGet: {path: /api/healthz, port: health}
      periodSeconds: 2
      timeoutSeconds: 2
      failureThreshold: 360
    livenessProbe:
      httpGet: {path: /api/healthz, port: health}
      periodSeconds: 10
      timeoutSeconds: 2
      failureThreshold: 12
    # A rolling update and the disruption budget must count only the servers that vote.
    readinessProbe:
      httpGet: {path: {{ ternary "/api/voter_healthz" "/api/healthz" .server }}, port: health}
      periodSeconds: 3
      timeoutSeconds: 2
      failureThreshold: 4
    resources: {{ toJson .node.resources }}
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
    volumeMounts:
      - {name: data, mountPath: /var/lib/mobula}
      - {name: secrets, mountPath: /etc/mobula, readOnly: true}
      {{- if $addShm }}
      - {name: mobula-shm, mountPath: /dev/shm}
      {{- end }}
      {{- range .node.volumeMounts }}
      - {{ toJson . }}
      {{- end }}
volumes:
  - name: secrets
    secret:
      secretName: {{ include "mobula.secretName" .root | quote }}
      defaultMode: 288 # 0440
      items:
        - {key: token, path: token}
        {{- if .server }}
        - {key: server-secret, path: server-secret}
        {{- end }}
  {{- if not .server }}
  - name: data
    emptyDir: {}
  {{- end }}
  {{- if $addShm }}
  # NCCL and torch's data loaders need more than the default 64 MB. Only the bytes in use count towards the memory limit.
  - name: mobula-shm
    emptyDir: {medium: Memory, sizeLimit: {{ quote .node.resources.limits.memory }}}
  {{- end }}
  {{- range .node.volumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
