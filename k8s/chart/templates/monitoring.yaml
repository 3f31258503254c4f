{{- if ne (toJson .Values.metrics.enabled) "false" }}
{{- $accepted := include "setstone.acceptedProblems" . | fromJsonArray }}
{{- /* The problems that a site may always have, and that have an alert and a metric of their own. */}}
{{- $ownAlerts := dict "quorum_in_one_location" "SetstoneQuorumInOneLocation" "stateful_set_unreadable" "SetstoneStatefulSetUnreadable" }}
{{- /* The metric of all problems stays for the codes that other alerts need, such as two_primaries. */}}
{{- $general := without $accepted "quorum_in_one_location" "stateful_set_unreadable" "two_primaries" "no_primary" | join "|" }}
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
      {{- range $code := $accepted }}
      {{- if hasKey $ownAlerts $code }}
      {{- $relabelings = append $relabelings (dict "action" "drop" "sourceLabels" (list "__name__") "regex" (printf "setstone_%s" $code)) }}
      {{- end }}
      {{- end }}
      {{- with $general }}
      {{- $relabelings = append $relabelings (dict "action" "drop" "sourceLabels" (list "__name__" "code") "regex" (printf "setstone_problems;(%s)" .)) }}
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
  {{- range $code, $alert := $ownAlerts }}
  {{- if has $code $accepted }}
  {{- $alerts = regexReplaceAll (printf ` {6}- alert: %s\r?\n( {8}.*\n)+` $alert) $alerts "" }}
  {{- end }}
  {{- end }}
  {{- with $general }}
  {{- $alerts = replace `severity!="info"` (printf `code!~"%s", severity!="info"` .) $alerts }}
  {{- end }}
  {{- with .manualUrl }}
  {{- $alerts = replace "  runbook: " (printf "  runbook_url: %s/" (trimSuffix "/" .)) $alerts }}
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
