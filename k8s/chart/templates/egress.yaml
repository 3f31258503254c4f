{{- $policy := .Values.networkPolicy }}
{{- if and $policy.enabled (kindIs "bool" $policy.allowExternalEgress) }}
{{- $name := include "setstone.name" . }}
# Where the members, the pods of jobs and the pod of a standby may connect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "setstone.metadata" (dict "context" . "suffix" "-egress") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: {{ list $name (printf "%s-check" $name) (printf "%s-standby" $name) | toJson }}
  policyTypes: [Egress]
  egress:
    {{- if $policy.allowExternalEgress }}
    - {}
    {{- else }}
    - ports:
        - port: 2379
        - port: 2380
      to:
        - podSelector:
            matchLabels:
              {{- include "setstone.selector" . | nindent 14 }}
    # DNS, which may run on the node. OpenShift's DNS pods listen on 5353.
    - ports:
        {{- range list 53 5353 }}
        - {port: {{ . }}, protocol: UDP}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    {{- if include "setstone.mountsToken" . }}
    # The API server, which no selector can name.
    - ports:
        {{- range $policy.kubeAPIServerPorts | default (list 443 6443 8443) }}
        - port: {{ int . }}
        {{- end }}
      {{- with $policy.kubeAPIServerCIDRs }}
      to:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- with $policy.extraEgress }}
    {{- include "setstone.render" (dict "value" . "context" $) | nindent 4 }}
    {{- end }}
    {{- end }}
{{- end }}
