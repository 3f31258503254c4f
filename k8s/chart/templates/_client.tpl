{{/* Mode of the files of Secrets: r--r----- for root and the fsGroup, or without that group r--r--r--. */}}
{{- define "setstone.secretMode" -}}
{{- $podContext := include "setstone.securityContext" (dict "context" . "value" .Values.podSecurityContext) | fromJson -}}
{{- ternary 288 292 (hasKey $podContext "fsGroup") -}}
{{- end -}}

{{/*
A pod that runs one command against the cluster, as root. Arguments: context, name (of the container), args, and optionally
volumes, each with `volume` and `path`.
*/}}
{{- define "setstone.clientPod" -}}
{{- $context := .context }}
{{- with $context }}
{{- $name := include "setstone.fullname" . }}
{{- $hasTls := .Values.auth.client.secureTransport | default false }}
{{- $podContext := include "setstone.securityContext" (dict "context" . "value" .Values.podSecurityContext) | fromJson -}}
metadata:
  # Not those of the members: their services and their budget select by them.
  labels:
    {{- $own := dict "app.kubernetes.io/name" (printf "%s-check" (include "setstone.name" .))
      "app.kubernetes.io/instance" .Release.Name (printf "%s-client" $name) "true" }}
    {{- include "setstone.merged" (dict "context" . "all" (list $own .Values.podLabels .Values.commonLabels)) | nindent 4 }}
  {{- with include "setstone.merged" (dict "context" . "all" (list .Values.podAnnotations .Values.commonAnnotations)) }}
  annotations:
    {{- . | nindent 4 }}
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
    - name: {{ tpl (ternary . (get (ternary dict . (kindIs "string" .)) "name") (kindIs "string" .)) $context | quote }}
    {{- end }}
  {{- end }}
  {{- range $field := list "nodeSelector" "tolerations" }}
  {{- with index $context.Values $field }}
  {{ $field }}:
    {{- include "setstone.render" (dict "value" . "context" $context) | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- with $podContext }}
  securityContext:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: {{ $.name }}
      image: {{ include "setstone.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - --endpoints={{ ternary "https" "http" $hasTls }}://{{ $name }}.{{ include "setstone.namespace" . }}.svc:{{ .Values.service.ports.client }}
        {{- if include "setstone.hasUsers" . }}
        - --user=root
        - --password-file=/auth/root-password
        {{- end }}
        {{- toYaml $.args | nindent 8 }}
      envFrom:
        {{- include "setstone.envFrom" . | trim | nindent 8 }}
      {{- with .Values.extraEnvVars }}
      env:
        {{- include "setstone.render" (dict "value" . "context" $context) | nindent 8 }}
      {{- end }}
      {{- with include "setstone.resources" . | fromJson }}
      {{- /* Nodes that are sized for the members have no further core free. With a CPU limit, a quota may fix the ratio. */}}
      {{- if and (.requests | default dict).cpu (not (.limits | default dict).cpu) }}{{ $_ := set .requests "cpu" "100m" }}{{ end }}
      resources:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "setstone.securityContext" (dict "context" . "value" .Values.containerSecurityContext) | fromJson }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        {{- if $hasTls }}
        - name: client-tls
          mountPath: /tls/client
          readOnly: true
        {{- end }}
        {{- if include "setstone.hasUsers" . }}
        - name: root-password
          mountPath: /auth
          readOnly: true
        {{- end }}
        {{- range $.volumes }}
        - name: {{ .volume.name }}
          mountPath: {{ .path }}
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- include "setstone.render" (dict "value" . "context" $context) | nindent 8 }}
        {{- end }}
  volumes:
    - name: tmp
      emptyDir: {}
    {{- if $hasTls }}
    - name: client-tls
      secret:
        secretName: {{ include "setstone.tlsSecret" (dict "context" . "port" "client") }}
        defaultMode: {{ include "setstone.secretMode" . }}
    {{- end }}
    {{- if include "setstone.hasUsers" . }}
    - name: root-password
      secret:
        secretName: {{ include "setstone.rootSecret" . | quote }}
        defaultMode: {{ include "setstone.secretMode" . }}
        items:
          - key: {{ include "setstone.rootKey" . }}
            path: root-password
    {{- end }}
    {{- range $.volumes }}
    {{- list .volume | toYaml | nindent 4 }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- include "setstone.render" (dict "value" . "context" $context) | nindent 4 }}
    {{- end }}
{{- end }}
{{- end -}}
