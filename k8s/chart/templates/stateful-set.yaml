{{- $name := include "setstone.fullname" . }}
{{- $kept := include "setstone.kept" . | fromJson }}
{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */}}
{{- $rbac := .Values.auth.rbac | default dict }}
{{- $hasUsers := include "setstone.hasUsers" . }}
{{- $podContext := include "setstone.securityContext" (dict "context" . "value" .Values.podSecurityContext) | fromJson }}
{{- /* Files of Secrets belong to root and the fsGroup. Without that group, the member reads them as any user. */}}
{{- $secretMode := ternary "288 # r--r-----" "292 # r--r--r--" (hasKey $podContext "fsGroup") }}
{{- $tls := dict }}
{{- range $port := list "client" "peer" }}
{{- if (index $.Values.auth $port).secureTransport }}
{{- $_ := set $tls $port (include "setstone.tlsSecret" (dict "context" $ "port" $port)) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "setstone.metadata" (dict "context" .) | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peers
  podManagementPolicy: {{ $kept.podManagementPolicy }}
  {{- with .Values.updateStrategy }}
  updateStrategy:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if $kept.volumeClaimTemplates }}
  persistentVolumeClaimRetentionPolicy:
    {{- toYaml .Values.persistentVolumeClaimRetentionPolicy | nindent 4 }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "setstone.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "setstone.selector" . | nindent 8 }}
        {{- with merge dict .Values.podLabels .Values.commonLabels }}
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
        {{- end }}
      annotations:
        # Pods read their settings when they start, so other settings restart them.
        checksum/config: {{ (include (print $.Template.BasePath "/config.yaml") . | fromYaml).data | toJson | sha256sum }}
        {{- with merge dict .Values.podAnnotations .Values.commonAnnotations }}
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "setstone.serviceAccountName" . }}
      # The variables of service links also begin with SETSTONE_, and would be read as settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with concat (.Values.global.imagePullSecrets | default list) .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ ternary . (get (ternary dict . (kindIs "string" .)) "name") (kindIs "string" .) }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.schedulerName }}
      schedulerName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- if .Values.affinity }}
      affinity:
        {{- include "setstone.render" (dict "value" .Values.affinity "context" $) | nindent 8 }}
      {{- else if eq .Values.podAntiAffinityPreset "hard" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "setstone.selector" . | nindent 18 }}
      {{- else if eq .Values.podAntiAffinityPreset "soft" }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 1
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "setstone.selector" . | nindent 20 }}
      {{- end }}
      {{- if kindIs "slice" .Values.topologySpreadConstraints }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- else }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "setstone.selector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
      {{- with $podContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      containers:
        - name: setstone
          image: {{ include "setstone.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          envFrom:
            - configMapRef:
                name: {{ $name }}
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef:
                name: {{ . }}
            {{- end }}
            {{- with .Values.extraEnvVarsSecret }}
            - secretRef:
                name: {{ . }}
            {{- end }}
          env:
            - name: SETSTONE_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SETSTONE_POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: SETSTONE_POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: SETSTONE_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            {{- with .Values.extraEnvVars }}
            {{- include "setstone.render" (dict "value" . "context" $) | nindent 12 }}
            {{- end }}
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: admin
              containerPort: 2381
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with include "setstone.securityContext" (dict "context" . "value" .Values.containerSecurityContext) | fromJson }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: /data
            # `setstone snapshot restore` keeps a copy of the backup here.
            - name: tmp
              mountPath: /tmp
            {{- if $hasUsers }}
            - name: root-password
              mountPath: /auth
              readOnly: true
            {{- end }}
            {{- range $port, $secret := $tls }}
            # The whole folder: the kubelet never updates a file that is mounted alone.
            - name: {{ $port }}-tls
              mountPath: /tls/{{ $port }}
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- include "setstone.render" (dict "value" . "context" $) | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
        {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if not $kept.volumeClaimTemplates }}
        - name: data
          emptyDir:
            {{- with .Values.persistence.medium }}
            medium: {{ . }}
            {{- end }}
            sizeLimit: {{ .Values.persistence.size }}
        {{- end }}
        {{- if $hasUsers }}
        - name: root-password
          secret:
            secretName: {{ $rbac.existingSecret | default (printf "%s-root" $name) }}
            defaultMode: {{ $secretMode }}
            items:
              - key: {{ $rbac.existingSecretPasswordKey }}
                path: root-password
        {{- end }}
        {{- range $port, $secret := $tls }}
        - name: {{ $port }}-tls
          secret:
            secretName: {{ $secret }}
            defaultMode: {{ $secretMode }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
        {{- end }}
  {{- with $kept.volumeClaimTemplates }}
  volumeClaimTemplates:
    {{- toYaml . | nindent 4 }}
  {{- end }}
