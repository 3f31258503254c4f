{{- $backup := include "setstone.backup" . | fromJson }}
{{- $check := $backup.check | default dict }}
{{- if and $check.schedule (ne (toJson $backup.to) `""`) }}
{{- $name := include "setstone.fullname" . }}
{{- $args := list "snapshot" "status" "$(SETSTONE_BACKUP_TO)" }}
{{- /* The cluster has compacted the revision of a full backup long before the next one. */}}
{{- if $backup.changes }}{{ $args = append $args "--compare" }}{{ end }}
{{- with $check.maxAge }}{{ $args = append $args (printf "--max-age=%s" .) }}{{ end }}
{{- $volumes := list }}
{{- with (include "setstone.keySecrets" . | fromJson).backup }}
{{- /* Without the Secret, the job must fail at once, and not wait for its deadline. */}}
{{- $secret := dict "secretName" . "defaultMode" (include "setstone.secretMode" $ | int) "optional" true }}
{{- $volumes = list (dict "path" "/keys/backup" "volume" (dict "name" "backup-keys" "secret" $secret)) }}
{{- end }}
# Reads all that a restore needs. A failed job means that the backups are unusable, differ or are too old.
apiVersion: batch/v1
kind: CronJob
metadata:
  # The name of a CronJob may have 52 characters.
  {{- $metadata := include "setstone.metadata" (dict "context" .) | fromYaml }}
  {{- set $metadata "name" (printf "%s-check" ($name | trunc 46 | trimSuffix "-")) | toYaml | nindent 2 }}
spec:
  schedule: {{ $check.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A job that hangs must not keep the next ones from running.
      activeDeadlineSeconds: 21600
      template:
        {{- include "setstone.clientPod" (dict "context" . "name" "check" "args" $args "volumes" $volumes) | nindent 8 }}
{{- end }}
