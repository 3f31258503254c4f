{{- $hasUsers := include "setstone.hasUsers" . }}
{{- $file := dict }}
{{- $passwords := list }}
{{- if $hasUsers }}
{{- /* A later file of values removes a role or a user with null. */}}
{{- $roles := dict }}
{{- range $name, $permissions := .Values.auth.roles }}
{{- if kindIs "slice" $permissions }}{{ $_ := set $roles $name $permissions }}{{ end }}
{{- end }}
{{- $users := dict }}
{{- range $name, $user := .Values.auth.users }}
{{- if kindIs "map" $user }}
{{- $entry := dict "roles" ($user.roles | default list) }}
{{- with $user.existingSecret }}
{{- $path := toString (len $passwords) }}
{{- $item := dict "key" ($user.existingSecretPasswordKey | default "password") "path" $path }}
{{- $passwords = append $passwords (dict "secret" (dict "name" (tpl . $) "items" (list $item))) }}
{{- $_ := set $entry "password-file" (printf "/passwords/%s" $path) }}
{{- end }}
{{- $_ := set $users $name $entry }}
{{- end }}
{{- end }}
{{- with $roles }}{{ $_ := set $file "roles" . }}{{ end }}
{{- with $users }}{{ $_ := set $file "users" . }}{{ end }}
{{- end }}
{{- with .Values.limits }}{{ $_ := set $file "limits" . }}{{ end }}

{{- if $file }}
{{- $args := list "auth" "apply" "/access/access.yaml" "--wait=1h" "--skip-standby" }}
{{- if $hasUsers }}{{ $args = append $args "--require-auth" }}{{ end }}
{{- if .Values.auth.prune }}{{ $args = concat $args (list "--prune" "--yes") }}{{ end }}
{{- $configMap := dict }}
{{- $volumes := list (dict "path" "/access" "volume" (dict "name" "access" "configMap" $configMap)) }}
{{- with $passwords }}
{{- $projected := dict "sources" . "defaultMode" (include "setstone.secretMode" $ | int) }}
{{- $volumes = append $volumes (dict "path" "/passwords" "volume" (dict "name" "passwords" "projected" $projected)) }}
{{- end }}
{{- $pod := dict "context" . "name" "apply" "args" $args "volumes" $volumes }}
{{- /* The pod of a Job cannot change, so another pod or another file makes another Job. A name may have 63 characters. */}}
{{- $digest := list $file (include "setstone.clientPod" $pod | fromYaml) | toJson | sha256sum | trunc 10 }}
{{- $name := printf "%s-access-%s" (include "setstone.fullname" . | trunc 45 | trimSuffix "-") $digest }}
{{- $_ := set $configMap "name" $name }}
{{- $metadata := set (include "setstone.metadata" (dict "context" .) | fromYaml) "name" $name }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- toYaml $metadata | nindent 2 }}
data:
  access.yaml: |
    {{- toYaml $file | nindent 4 }}
---
# Applies the users, roles and limits of the values. It is no hook, so every tool runs it, and a rollback does too.
apiVersion: batch/v1
kind: Job
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 4
  # This also ends a pod that waits for a missing Secret.
  activeDeadlineSeconds: 21600
  template:
    {{- include "setstone.clientPod" $pod | nindent 4 }}
{{- end }}
