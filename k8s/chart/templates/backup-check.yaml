{{- $backup := include "setstone.backup" . | fromJson }}
{{- $check := $backup.check | default dict }}
{{- if and $check.schedule (ne (toJson $backup.to) `""`) }}
{{- $name := include "setstone.fullname" . }}
{{- $hasTls := .Values.auth.client.secureTransport | default false }}
{{- $keys := (include "setstone.keySecrets" . | fromJson).backup }}
{{- $podContext := include "setstone.securityContext" (dict "context" . "value" .Values.podSecurityContext) | fromJson }}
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
        metadata:
          # Not those of the members: their services and their budget select by them.
          labels:
            {{- $own := dict "app.kubernetes.io/name" (printf "%s-check" (include "setstone.name" .))
              "app.kubernetes.io/instance" .Release.Name (printf "%s-client" $name) "true" }}
            {{- include "setstone.merged" (dict "context" . "all" (list $own .Values.podLabels .Values.commonLabels)) | nindent 12 }}
          {{- with include "setstone.merged" (dict "context" . "all" (list .Values.podAnnotations .Values.commonAnnotations)) }}
          annotations:
            {{- . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          # It may carry the right to read the bucket.
          serviceAccountName: {{ include "setstone.serviceAccountName" . }}
          {{- if not (include "setstone.mountsToken" .) }}
          automountServiceAccountToken: false
          {{- end }}
          enableServiceLinks: false
          {{- with concat (.Values.global.imagePullSecrets | default list) .Values.image.pullSecrets }}
          imagePullSecrets:
            {{- range . }}
            - name: {{ tpl (ternary . (get (ternary dict . (kindIs "string" .)) "name") (kindIs "string" .)) $ | quote }}
            {{- end }}
          {{- end }}
          {{- range $field := list "nodeSelector" "tolerations" }}
          {{- with index $.Values $field }}
          {{ $field }}:
            {{- include "setstone.render" (dict "value" . "context" $) | nindent 12 }}
          {{- end }}
          {{- end }}
          {{- with $podContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          containers:
            - name: check
              image: {{ include "setstone.image" . }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              args:
                - --endpoints={{ ternary "https" "http" $hasTls }}://{{ $name }}.{{ include "setstone.namespace" . }}.svc:{{ .Values.service.ports.client }}
                {{- if include "setstone.hasUsers" . }}
                - --user=root
                {{- end }}
                - snapshot
                - status
                - $(SETSTONE_BACKUP_TO)
                {{- /* The cluster has compacted the revision of a full backup long before the next one. */}}
                {{- if $backup.changes }}
                - --compare
                {{- end }}
                {{- with $check.maxAge }}
                - --max-age={{ . }}
                {{- end }}
              envFrom:
                {{- include "setstone.envFrom" . | trim | nindent 16 }}
              {{- if or (include "setstone.hasUsers" .) .Values.extraEnvVars }}
              env:
                {{- if include "setstone.hasUsers" . }}
                - name: SETSTONE_PASSWORD
                  valueFrom:
                    secretKeyRef:
                      name: {{ include "setstone.rootSecret" . | quote }}
                      key: {{ include "setstone.rootKey" . }}
                {{- end }}
                {{- with .Values.extraEnvVars }}
                {{- include "setstone.render" (dict "value" . "context" $) | nindent 16 }}
                {{- end }}
              {{- end }}
              {{- with include "setstone.resources" . | fromJson }}
              resources:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              {{- with include "setstone.securityContext" (dict "context" . "value" .Values.containerSecurityContext) | fromJson }}
              securityContext:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              volumeMounts:
                - name: tmp
                  mountPath: /tmp
                {{- if $hasTls }}
                - name: client-tls
                  mountPath: /tls/client
                  readOnly: true
                {{- end }}
                {{- if $keys }}
                - name: backup-keys
                  mountPath: /keys/backup
                  readOnly: true
                {{- end }}
                {{- with .Values.extraVolumeMounts }}
                {{- include "setstone.render" (dict "value" . "context" $) | nindent 16 }}
                {{- end }}
          volumes:
            - name: tmp
              emptyDir: {}
            {{- if $hasTls }}
            - name: client-tls
              secret:
                secretName: {{ include "setstone.tlsSecret" (dict "context" . "port" "client") }}
                defaultMode: {{ ternary "288 # r--r-----" "292 # r--r--r--" (hasKey $podContext "fsGroup") }}
            {{- end }}
            {{- with $keys }}
            - name: backup-keys
              secret:
                secretName: {{ quote . }}
                defaultMode: {{ ternary "288 # r--r-----" "292 # r--r--r--" (hasKey $podContext "fsGroup") }}
                # Without the Secret, the job must fail at once, and not wait for its deadline.
                optional: true
            {{- end }}
            {{- with .Values.extraVolumes }}
            {{- include "setstone.render" (dict "value" . "context" $) | nindent 12 }}
            {{- end }}
{{- end }}
