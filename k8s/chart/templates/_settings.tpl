{{/* The variables that the values give to a member, as YAML. */}}
{{- define "setstone.settings" -}}
{{- $client := .Values.auth.client }}
{{- $peer := .Values.auth.peer }}
{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */}}
{{- $backup := .Values.backup | default dict }}
{{- $address := .Values.listenAddress | default "0.0.0.0" | trimAll "[]" }}
{{- $address = ternary (printf "[%s]" $address) $address (contains ":" $address) }}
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
{{- end -}}

{{- define "setstone.checksum" -}}
{{- include "setstone.settings" . | fromYaml | toJson | sha256sum -}}
{{- end -}}

{{/* Name of the ConfigMap that the pods of this revision read. */}}
{{- define "setstone.settingsName" -}}
{{- include "setstone.fullname" . }}{{ if not (include "setstone.sharesSettings" .) }}-{{ include "setstone.checksum" . | trunc 10 }}{{ end -}}
{{- end -}}

{{/* The ConfigMap with the StatefulSet's own name in the cluster, as JSON. All pods read it up to version 0.3. */}}
{{- define "setstone.sharedConfig" -}}
{{- include "setstone.lookup" (list "v1" "ConfigMap" (include "setstone.namespace" .) (include "setstone.fullname" .)) -}}
{{- end -}}

{{/* Checksum of the settings in the installed pod template, if it reads the shared ConfigMap. */}}
{{- define "setstone.sharedChecksum" -}}
{{- $template := dig "spec" "template" dict (include "setstone.installed" . | fromJson) -}}
{{- $source := dict "configMapRef" (dict "name" (include "setstone.fullname" .)) -}}
{{- range dig "spec" "containers" list $template -}}
{{- if and (eq .name "setstone") (has $source (.envFrom | default list)) -}}
{{- dig "metadata" "annotations" "checksum/config" "" $template -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Not empty if the pods read the shared ConfigMap. By default they do if it differs from what the chart wrote, because
they would otherwise lose what a post-renderer or `kubectl edit` has set there. Version 0.3 records what it wrote only in
the StatefulSet, which may have been deleted or undone since, so the present values also count as written.
*/}}
{{- define "setstone.sharesSettings" -}}
{{- if kindIs "bool" .Values.sharedConfigMap -}}
{{- if .Values.sharedConfigMap }}true{{ end -}}
{{- else -}}
{{- $shared := include "setstone.sharedConfig" . | fromJson -}}
{{- $recorded := dig "metadata" "annotations" dict $shared -}}
{{- $written := get $recorded "checksum/config" | default (include "setstone.sharedChecksum" .) -}}
{{- if and $shared (or $written (not (hasKey $recorded "setstone/revisions"))) -}}
{{- if not (has (toJson $shared.data | sha256sum) (list $written (include "setstone.checksum" .))) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Number of pods that found the cluster together. It may never be lowered, so an upgrade keeps the number of the
installation. Without access to the cluster it is empty, and the pods read their StatefulSet (docs/design/start.md).
*/}}
{{- define "setstone.expected" -}}
{{- $shared := include "setstone.sharedConfig" . | fromJson -}}
{{- if .Values.initialReplicaCount -}}
{{- .Values.initialReplicaCount -}}
{{- else if $shared -}}
{{- dig "metadata" "annotations" "setstone/expected" (dig "data" "SETSTONE_EXPECTED" "" $shared) $shared -}}
{{- /* Kubernetes puts this one into every namespace. */ -}}
{{- else if include "setstone.lookup" (list "v1" "ConfigMap" (include "setstone.namespace" .) "kube-root-ca.crt") | fromJson -}}
{{- max 1 (int .Values.replicaCount) -}}
{{- end -}}
{{- end -}}
