{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "mobula.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "mobula.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The cluster's own pods may use all ports, because libraries such as torch choose theirs.
    - from:
        - podSelector:
            matchLabels:
              {{- include "mobula.selector" . | nindent 14 }}
    {{- /* A rule with an empty list of sources would admit everyone. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports:
        - port: 8265
    {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
