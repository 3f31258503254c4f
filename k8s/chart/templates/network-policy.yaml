{{- if .Values.networkPolicy.enabled }}
# Only the pods of this release can reach the peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "setstone.metadata" (dict "context" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "setstone.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: peer
      from:
        - podSelector:
            matchLabels:
              {{- include "setstone.selector" . | nindent 14 }}
    {{- if and .Values.networkPolicy.allowExternal (include "setstone.mayExpose" .) }}
    - ports:
        - port: client
        - port: admin
    {{- else }}
    - ports:
        - port: client
      from:
        {{- if .Values.networkPolicy.allowExternal }}
        # Without a login, only the pods of this namespace.
        - podSelector: {}
        {{- else }}
        - podSelector:
            matchLabels:
              {{ include "setstone.fullname" . }}-client: "true"
        - podSelector:
            matchLabels:
              {{- include "setstone.selector" . | nindent 14 }}
        {{- end }}
    # Probes and metrics, which hold no secrets.
    - ports:
        - port: admin
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- include "setstone.render" (dict "value" . "context" $) | nindent 4 }}
    {{- end }}
{{- end }}
