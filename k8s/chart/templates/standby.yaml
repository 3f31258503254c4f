{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */}}
{{- $standby := .Values.standby | default dict }}
{{- if $standby.source }}
{{- $name := include "setstone.fullname" . }}
{{- $hasTls := .Values.auth.client.secureTransport | default false }}
{{- $podContext := include "setstone.securityContext" (dict "context" . "value" .Values.podSecurityContext) | fromJson }}
{{- $secretMode := ternary "288 # r--r-----" "292 # r--r--r--" (hasKey $podContext "fsGroup") }}
{{- /* Not those of the members: their services and their budget select by them. */}}
{{- $selector := dict "app.kubernetes.io/name" (printf "%s-standby" (include "setstone.name" .)) "app.kubernetes.io/instance" .Release.Name }}
# The copier. It is idle while this cluster is the primary. It keeps no state, and two of its pods may run at once.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "setstone.metadata" (dict "context" . "suffix" "-standby") | nindent 2 }}
spec:
  replicas: {{ min 1 (int .Values.replicaCount) }}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels := list $selector (dict (printf "%s-client" $name) "true") .Values.podLabels .Values.commonLabels }}
        {{- include "setstone.merged" (dict "context" . "all" $labels) | nindent 8 }}
      annotations:
        {{- $annotations := list .Values.podAnnotations .Values.commonAnnotations (include "setstone.evictable" . | fromYaml) }}
        {{- include "setstone.merged" (dict "context" . "all" $annotations) | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with concat (.Values.global.imagePullSecrets | default list) .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ tpl (ternary . (get (ternary dict . (kindIs "string" .)) "name") (kindIs "string" .)) $ | quote }}
        {{- end }}
      {{- end }}
      serviceAccountName: {{ include "setstone.serviceAccountName" . }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ tpl . $ | quote }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      tolerations:
        # By default, a pod stays on a dead node for five minutes. The first toleration that matches a taint counts.
        {{- range list "not-ready" "unreachable" }}
        - key: node.kubernetes.io/{{ . }}
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
        {{- end }}
        {{- with .Values.tolerations }}
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
        {{- end }}
      {{- with $podContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: standby
          image: {{ include "setstone.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [standby, follow]
          envFrom:
            {{- include "setstone.envFrom" . | trim | nindent 12 }}
          # Variables, so that `kubectl exec … -- setstone standby promote` finds both clusters.
          env:
            - name: SETSTONE_ENDPOINTS
              value: {{ ternary "https" "http" $hasTls }}://{{ $name }}.{{ include "setstone.namespace" . }}.svc:{{ .Values.service.ports.client }}
            {{- if include "setstone.hasUsers" . }}
            - name: SETSTONE_USER
              value: root
            - name: SETSTONE_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ include "setstone.rootSecret" . | quote }}
                  key: {{ include "setstone.rootKey" . }}
            {{- end }}
            - name: SETSTONE_FROM
              value: {{ tpl $standby.source . | quote }}
            {{- with $standby.userSecret }}
            {{- range $variable, $key := dict "USER" "username" "PASSWORD" "password" }}
            - name: SETSTONE_FROM_{{ $variable }}
              valueFrom:
                secretKeyRef:
                  name: {{ tpl $standby.userSecret $ | quote }}
                  key: {{ $key }}
            {{- end }}
            {{- end }}
            {{- if $standby.caSecret }}
            - name: SETSTONE_FROM_CACERT
              value: /tls/source-ca/ca.crt
            {{- end }}
            {{- if $standby.certSecret }}
            - name: SETSTONE_FROM_CERT
              value: /tls/source-cert/tls.crt
            - name: SETSTONE_FROM_KEY
              value: /tls/source-cert/tls.key
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- include "setstone.render" (dict "value" . "context" $) | nindent 12 }}
            {{- end }}
          {{- with include "setstone.resources" . | fromJson }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with include "setstone.securityContext" (dict "context" . "value" .Values.containerSecurityContext) | fromJson }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- $secrets := dict "source-ca" (tpl ($standby.caSecret | default "") .) "source-cert" (tpl ($standby.certSecret | default "") .)
            "client" (ternary (include "setstone.tlsSecret" (dict "context" . "port" "client")) "" $hasTls) }}
          volumeMounts:
            # For snapshots.
            - name: tmp
              mountPath: /tmp
            {{- range $folder, $secret := $secrets }}
            {{- if $secret }}
            - name: {{ $folder }}-tls
              mountPath: /tls/{{ $folder }}
              readOnly: true
            {{- end }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- range $folder, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $folder }}-tls
          secret:
            secretName: {{ $secret | quote }}
            defaultMode: {{ $secretMode }}
        {{- end }}
        {{- end }}
{{- end }}
