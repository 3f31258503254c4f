{{- $rbac := .Values.auth.rbac | default dict }}
{{- if $rbac.rootPassword }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "setstone.metadata" (dict "context" . "suffix" "-root") | nindent 2 }}
stringData:
  {{ $rbac.existingSecretPasswordKey }}: {{ $rbac.rootPassword | quote }}
{{- end }}
