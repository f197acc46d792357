apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "mobula.labels" . | nindent 4 }}
spec:
  # An uploaded package, a login and the session of a remote driver exist on one server only.
  sessionAffinity: ClientIP
  selector:
    {{- include "mobula.serverSelector" . | nindent 4 }}
  ports:
    - {name: http, port: 8265, targetPort: http}
