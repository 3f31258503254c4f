{{- $rbac := .Values.auth.rbac | default dict }}
{{- if and $rbac.rootPassword (include "setstone.hasUsers" .) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "setstone.metadata" (dict "context" . "suffix" "-root") | nindent 2 }}
stringData:
  {{ include "setstone.rootKey" . }}: {{ $rbac.rootPassword | quote }}
{{- end }}
