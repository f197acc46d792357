{{- if not .Values.existingSecret }}
{{- /* An upgrade keeps the values. Otherwise restarted pods would have other secrets than the running ones. */}}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace .Release.Name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "mobula.labels" . | nindent 4 }}
data:
  {{- range list "token" "server-secret" }}
  {{ . }}: {{ get $kept . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
