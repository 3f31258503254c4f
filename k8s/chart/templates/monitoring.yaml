{{- if ne (toJson .Values.metrics.enabled) "false" }}
{{- range $kind, $monitor := dict "ServiceMonitor" .Values.metrics.serviceMonitor "PodMonitor" .Values.metrics.podMonitor }}
{{- with $monitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata:
  {{- include "setstone.metadata" (dict "context" $ "namespace" .namespace "labels" .additionalLabels) | nindent 2 }}
spec:
  namespaceSelector:
    matchNames: [{{ include "setstone.namespace" $ | quote }}]
  selector:
    matchLabels:
      {{- include "setstone.selector" $ | nindent 6 }}
  {{- if eq $kind "PodMonitor" }}
  podMetricsEndpoints:
    - port: admin
  {{- else }}
      # This Service also leads to pods that are not ready.
      app.kubernetes.io/component: peers
  endpoints:
    - targetPort: admin
  {{- end }}
      path: /metrics
      {{- with .interval }}
      interval: {{ . }}
      {{- end }}
      {{- with .scrapeTimeout }}
      scrapeTimeout: {{ . }}
      {{- end }}
      relabelings:
        # The rules and dashboards of etcd look for jobs with "etcd" in their names.
        - targetLabel: job
          replacement: {{ .job | default (printf "%s-etcd" (include "setstone.fullname" $)) }}
        {{- with .relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- $relabelings := .metricRelabelings | default list }}
      {{- /* The rules of another release also see these pods. */}}
      {{- if not (include "setstone.mountsToken" $) }}
      {{- $relabelings = append $relabelings (dict "action" "drop" "sourceLabels" (list "__name__") "regex" "setstone_stateful_set_unreadable") }}
      {{- end }}
      {{- with $relabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "setstone.metadata" (dict "context" $ "namespace" .namespace "labels" .additionalLabels) | nindent 2 }}
spec:
  {{- $alerts := $.Files.Get "files/alerts.yaml" }}
  {{- if not (include "setstone.mountsToken" $) }}
  {{- $alerts = regexReplaceAll ` {6}- alert: SetstoneStatefulSetUnreadable\r?\n( {8}.*\n)+` $alerts "" }}
  {{- end }}
  {{- $alerts | nindent 2 }}
  {{- with .rules }}
    - name: {{ include "setstone.fullname" $ }}
      rules:
        {{- toYaml . | nindent 8 }}
  {{- end }}
---
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboards }}
{{- if .enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "setstone.metadata" (dict "context" $ "suffix" "-dashboard" "namespace" .namespace "labels" .labels "annotations" .annotations) | nindent 2 }}
data:
  {{ include "setstone.fullname" $ }}.json: |-
    {{- $.Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
