{{- if .Values.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "setstone.metadata" (dict "context" .) | nindent 2 }}
spec:
  {{- with include "setstone.scalar" .Values.pdb.minAvailable }}
  minAvailable: {{ . }}
  {{- else }}
  maxUnavailable: {{ include "setstone.scalar" .Values.pdb.maxUnavailable | default 1 }}
  {{- end }}
  # A pod that is not ready must not block the drain of its node, unless an eviction costs it its data.
  unhealthyPodEvictionPolicy: {{ ternary "AlwaysAllow" "IfHealthyBudget" .Values.persistence.enabled }}
  selector:
    matchLabels:
      {{- include "setstone.selector" . | nindent 6 }}
{{- end }}
