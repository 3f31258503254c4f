{{/* The variables that the values give to a member, as YAML. */}}
{{- define "setstone.settings" -}}
{{- $client := .Values.auth.client }}
{{- $peer := .Values.auth.peer }}
{{- $backup := include "setstone.backup" . | fromJson }}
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
{{- with .Values.logFormat }}
SETSTONE_LOG_FORMAT: {{ . | quote }}
{{- end }}
{{- with .Values.levelDelay }}
SETSTONE_LEVEL_DELAY: {{ . | quote }}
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
SETSTONE_COMPACT_NEAR_QUOTA: {{ ne (toJson .Values.compactNearQuota) "false" | quote }}
{{- if not .Values.persistence.enabled }}
SETSTONE_RESERVE_FILE: "false"
{{- end }}
{{- with .Values.preferredLeaderZones }}
SETSTONE_PREFERRED_LEADER_ZONES: {{ join "," . | quote }}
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
{{- if (.Values.standby | default dict).source }}
SETSTONE_INITIAL_ROLE: standby
{{- end }}
{{- with $backup.to }}
{{- $place := tpl . $ }}
{{- /* An image that cannot encrypt refuses this scheme. It would only warn about the key's variable. */}}
{{- if and $backup.keySecret $place (not (regexMatch "^age[+].*://" $place)) }}
{{- $place = printf "age+%s%s" (ternary "" "file://" (contains "://" $place)) $place }}
{{- end }}
SETSTONE_BACKUP_TO: {{ quote $place }}
{{- end }}
{{- range $use, $_ := include "setstone.keySecrets" . | fromJson }}
SETSTONE_{{ upper $use }}_KEY_FILE: /keys/{{ $use }}/keys.txt
{{- end }}
{{- with $backup.compression }}
SETSTONE_BACKUP_COMPRESSION: {{ . | quote }}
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
{{- with $backup.keepDaily }}
SETSTONE_BACKUP_KEEP_DAILY: {{ int . | quote }}
{{- end }}
{{- with $backup.keepWeekly }}
SETSTONE_BACKUP_KEEP_WEEKLY: {{ int . | quote }}
{{- end }}
{{- with $backup.keepMonthly }}
SETSTONE_BACKUP_KEEP_MONTHLY: {{ int . | quote }}
{{- end }}
{{- if include "setstone.hasUsers" . }}
SETSTONE_ROOT_PASSWORD_FILE: /auth/root-password
{{- end }}
{{- if .Values.auth.peer.networkProtected }}
SETSTONE_PEER_NETWORK_PROTECTED: "true"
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

{{/*
The values below `backup`, as JSON. Empty without a folder. The chart cannot see whether extraEnvVarsCM or
extraEnvVarsSecret names one, so it keeps the values then: that folder must not lose its retention or its key.
*/}}
{{- define "setstone.backup" -}}
{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */ -}}
{{- $backup := .Values.backup | default dict -}}
{{- $mayHaveFolder := or (tpl ($backup.to | default "") .) .Values.extraEnvVarsCM .Values.extraEnvVarsSecret
  (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_BACKUP_TO")) -}}
{{- ternary dict $backup (empty $mayHaveFolder) | toJson -}}
{{- end -}}

{{/* The Secrets with the key files for "backup" and "seed", as JSON. */}}
{{- define "setstone.keySecrets" -}}
{{- $secrets := dict -}}
{{- $backupKey := (include "setstone.backup" . | fromJson).keySecret -}}
{{- $seedKey := .Values.seedKeySecret -}}
{{- /* Without a folder, backup.keySecret still decrypts the seed. */ -}}
{{- if and (not $backupKey) (or .Values.seed (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_SEED"))) -}}
{{- $seedKey = $seedKey | default (.Values.backup | default dict).keySecret -}}
{{- end -}}
{{- range $use, $name := dict "backup" $backupKey "seed" $seedKey -}}
{{- with $name }}{{ $_ := set $secrets $use (tpl . $ | required (printf "the name of the key Secret, %s, is empty" .)) }}{{ end -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}

{{/* Digest of the settings whose change restarts the members. The initial role has no effect on a running cluster. */}}
{{- define "setstone.checksum" -}}
{{- omit (include "setstone.settings" . | fromYaml) "SETSTONE_INITIAL_ROLE" | toJson | sha256sum -}}
{{- end -}}

{{/* The ConfigMap with the StatefulSet's own name in the cluster, as JSON. */}}
{{- define "setstone.sharedConfig" -}}
{{- include "setstone.lookup" (list "v1" "ConfigMap" (include "setstone.namespace" .) (include "setstone.fullname" .)) -}}
{{- end -}}

{{/* Not empty if the pods read the shared ConfigMap. */}}
{{- define "setstone.sharesSettings" -}}
{{- if ne (toJson .Values.sharedConfigMap) "false" }}true{{ end -}}
{{- end -}}

{{/*
Not empty if `helm rollback` can put outdated settings into the shared ConfigMap: a revision whose pods did not read it
has left it without a setting that is now in use. A pod that restarts during that rollback would lose the setting, which
may be its TLS. So the pods fall back on a ConfigMap of their own revision.
*/}}
{{- define "setstone.needsFallback" -}}
{{- $shared := include "setstone.sharedConfig" . | fromJson -}}
{{- $recorded := dig "metadata" "annotations" dict $shared -}}
{{- if hasKey $recorded "setstone/fallback" -}}
true
{{- else if hasKey $recorded "setstone/expected" -}}
{{- range include "setstone.settings" . | fromYaml | keys }}{{ if not (hasKey ($shared.data | default dict) .) }}true{{ end }}{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Variables that keep a pod from starting without its TLS, authentication or encryption if the fallback is gone too, as after
`--cleanup-on-fail`. The kubelet resolves each from `envFrom`. Otherwise it leaves the text, which the member refuses.
*/}}
{{- define "setstone.requiredVariables" -}}
{{- if and (include "setstone.sharesSettings" .) (include "setstone.needsFallback" .) }}
{{- $settings := include "setstone.settings" . | fromYaml }}
{{- $encryption := ternary (list "SETSTONE_BACKUP_KEY_FILE" "SETSTONE_BACKUP_TO") list (hasKey $settings "SETSTONE_BACKUP_KEY_FILE") }}
{{- range concat (list "SETSTONE_CERT_FILE" "SETSTONE_CLIENT_CERT_AUTH" "SETSTONE_PEER_CERT_FILE" "SETSTONE_ROOT_PASSWORD_FILE") $encryption }}
{{- if and (hasKey $settings .) (not (contains (quote .) (toJson $.Values.extraEnvVars))) }}
- name: {{ . }}
  value: $({{ . }})
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Digest in the name of this revision's own ConfigMap. Empty if it has none. */}}
{{- define "setstone.digest" -}}
{{- if or (not (include "setstone.sharesSettings" .)) (include "setstone.needsFallback" .) -}}
{{- include "setstone.settings" . | fromYaml | toJson | sha256sum | trunc 10 -}}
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
