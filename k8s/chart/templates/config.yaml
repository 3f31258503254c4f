{{- $client := .Values.auth.client }}
{{- $peer := .Values.auth.peer }}
{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */}}
{{- $backup := .Values.backup | default dict }}
{{- $address := .Values.listenAddress | default "0.0.0.0" | trimAll "[]" }}
{{- $address = ternary (printf "[%s]" $address) $address (contains ":" $address) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "setstone.metadata" (dict "context" .) | nindent 2 }}
data:
  {{- with include "setstone.expected" . }}
  SETSTONE_EXPECTED: {{ . | quote }}
  {{- end }}
  SETSTONE_SERVICE_NAME: {{ include "setstone.fullname" . }}-peers
  SETSTONE_DATA_DIR: /data/setstone
  SETSTONE_LISTEN_CLIENT: {{ printf "%s:2379" $address | quote }}
  SETSTONE_LISTEN_ADMIN: {{ printf "%s:2381" $address | quote }}
  SETSTONE_GRACE_PERIOD: {{ sub (int .Values.terminationGracePeriodSeconds) 5 }}s
  {{- with .Values.logLevel }}
  {{- /* etcd has two levels above error. */}}
  SETSTONE_LOG: {{ ternary "error" . (has (lower .) (list "panic" "fatal")) | quote }}
  {{- end }}
  {{- with .Values.autoCompactionMode }}
  SETSTONE_AUTO_COMPACTION_MODE: {{ . | quote }}
  {{- end }}
  {{- with .Values.autoCompactionRetention }}
  SETSTONE_AUTO_COMPACTION_RETENTION: {{ include "setstone.scalar" . | quote }}
  {{- end }}
  {{- with .Values.quota }}
  SETSTONE_QUOTA_BACKEND_BYTES: {{ include "setstone.bytes" . | quote }}
  {{- end }}
  {{- if .Values.compactNearQuota }}
  SETSTONE_COMPACT_NEAR_QUOTA: "true"
  {{- end }}
  {{- with .Values.auditLog }}
  {{- with .to }}
  SETSTONE_AUDIT_LOG: {{ . | quote }}
  {{- end }}
  {{- with .prefixes }}
  SETSTONE_AUDIT_PREFIXES: {{ join "," . | quote }}
  {{- end }}
  {{- end }}
  {{- with .Values.seed }}
  SETSTONE_SEED: {{ tpl . $ | quote }}
  {{- end }}
  {{- if .Values.seedMayBeEmpty }}
  SETSTONE_SEED_MAY_BE_EMPTY: "true"
  {{- end }}
  {{- with .Values.seedAt }}
  SETSTONE_SEED_AT: {{ include "setstone.scalar" . | quote }}
  {{- end }}
  {{- with .Values.seedCluster }}
  SETSTONE_SEED_CLUSTER: {{ . | quote }}
  {{- end }}
  {{- with .Values.seedRevision }}
  SETSTONE_SEED_REVISION: {{ . | quote }}
  {{- end }}
  {{- with $backup.to }}
  SETSTONE_BACKUP_TO: {{ tpl . $ | quote }}
  {{- end }}
  {{- with $backup.every }}
  SETSTONE_BACKUP_EVERY: {{ . | quote }}
  {{- end }}
  {{- if $backup.changes }}
  SETSTONE_BACKUP_CHANGES: "true"
  {{- end }}
  {{- with $backup.keep }}
  SETSTONE_BACKUP_KEEP: {{ int . | quote }}
  {{- end }}
  {{- with $backup.keepFor }}
  SETSTONE_BACKUP_KEEP_FOR: {{ . | quote }}
  {{- end }}
  {{- if include "setstone.hasUsers" . }}
  SETSTONE_ROOT_PASSWORD_FILE: /auth/root-password
  {{- end }}
  {{- if $client.secureTransport }}
  SETSTONE_CERT_FILE: /tls/client/{{ $client.certFilename }}
  SETSTONE_KEY_FILE: /tls/client/{{ $client.certKeyFilename }}
  {{- if $client.enableAuthentication }}
  SETSTONE_CLIENT_CERT_AUTH: "true"
  SETSTONE_TRUSTED_CA_FILE: /tls/client/{{ $client.caFilename }}
  {{- end }}
  # For commands in the pod, such as `kubectl exec`.
  {{- with $client.caFilename }}
  SETSTONE_CACERT: /tls/client/{{ . }}
  {{- end }}
  SETSTONE_CERT: /tls/client/{{ $client.certFilename }}
  SETSTONE_KEY: /tls/client/{{ $client.certKeyFilename }}
  {{- end }}
  {{- if $peer.secureTransport }}
  SETSTONE_PEER_CERT_FILE: /tls/peer/{{ $peer.certFilename }}
  SETSTONE_PEER_KEY_FILE: /tls/peer/{{ $peer.certKeyFilename }}
  SETSTONE_PEER_TRUSTED_CA_FILE: /tls/peer/{{ $peer.caFilename }}
  {{- end }}
