{{- $name := include "setstone.fullname" . }}
{{- $kept := include "setstone.kept" . | fromJson }}
{{- $hasUsers := include "setstone.hasUsers" . }}
{{- $podContext := include "setstone.securityContext" (dict "context" . "value" .Values.podSecurityContext) | fromJson }}
{{- /* Files of Secrets belong to root and the fsGroup. Without that group, the member reads them as any user. */}}
{{- $secretMode := ternary "288 # r--r-----" "292 # r--r--r--" (hasKey $podContext "fsGroup") }}
{{- $keys := include "setstone.keySecrets" . | fromJson }}
{{- $tls := dict }}
{{- range $port := list "client" "peer" }}
{{- if (index $.Values.auth $port).secureTransport }}
{{- $_ := set $tls $port (include "setstone.tlsSecret" (dict "context" $ "port" $port)) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "setstone.metadata" (dict "context" . "annotations" (include "setstone.confinedAnnotation" . | fromYaml)) | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peers
  podManagementPolicy: {{ $kept.podManagementPolicy }}
  {{- with .Values.minReadySeconds }}
  minReadySeconds: {{ int . }}
  {{- end }}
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
        {{- $labels := list (include "setstone.selector" . | fromYaml) .Values.podLabels .Values.commonLabels }}
        {{- include "setstone.merged" (dict "context" . "all" $labels) | nindent 8 }}
      annotations:
        # Pods read their settings when they start, so other settings restart them.
        {{- $checksum := include "setstone.checksum" . }}
        {{- $annotations := list (dict "checksum/config" $checksum) .Values.podAnnotations .Values.commonAnnotations }}
        {{- /* The autoscaler ignores a volume in memory, so only `tmp` keeps it from evicting such data. */}}
        {{- if $kept.volumeClaimTemplates }}
        {{- $annotations = append $annotations (include "setstone.evictable" . | fromYaml) }}
        {{- end }}
        {{- include "setstone.merged" (dict "context" . "all" $annotations) | nindent 8 }}
    spec:
      serviceAccountName: {{ include "setstone.serviceAccountName" . }}
      {{- /* Without our Role the ServiceAccount decides: a token without permissions would only disable `members resize`. */}}
      {{- if or .Values.rbac.create (kindIs "bool" .Values.automountServiceAccountToken) }}
      automountServiceAccountToken: {{ include "setstone.mountsToken" . | default "false" }}
      {{- end }}
      # The variables of service links also begin with SETSTONE_, and would be read as settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with concat (.Values.global.imagePullSecrets | default list) .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ tpl (ternary . (get (ternary dict . (kindIs "string" .)) "name") (kindIs "string" .)) $ | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ tpl . $ | quote }}
      {{- end }}
      {{- with .Values.schedulerName }}
      schedulerName: {{ tpl . $ | quote }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- with include "setstone.affinity" . }}
      affinity:
        {{- . | nindent 8 }}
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
          image: {{ include "setstone.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          envFrom:
            {{- include "setstone.envFrom" . | trim | nindent 12 }}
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
            - name: SETSTONE_POD_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIPs
            {{- with include "setstone.requiredVariables" . }}
            {{- trim . | nindent 12 }}
            {{- end }}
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
          {{- include "setstone.probes" . | nindent 10 }}
          {{- with include "setstone.resources" . | fromJson }}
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
            {{- range $use, $secret := $keys }}
            - name: {{ $use }}-keys
              mountPath: /keys/{{ $use }}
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
            secretName: {{ include "setstone.rootSecret" . | quote }}
            defaultMode: {{ $secretMode }}
            items:
              - key: {{ include "setstone.rootKey" . }}
                path: root-password
        {{- end }}
        {{- range $port, $secret := $tls }}
        - name: {{ $port }}-tls
          secret:
            secretName: {{ $secret }}
            defaultMode: {{ $secretMode }}
        {{- end }}
        {{- range $use, $secret := $keys }}
        - name: {{ $use }}-keys
          secret:
            secretName: {{ quote $secret }}
            defaultMode: {{ $secretMode }}
            # A member serves without its keys.
            optional: true
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- include "setstone.render" (dict "value" . "context" $) | nindent 8 }}
        {{- end }}
  {{- with $kept.volumeClaimTemplates }}
  volumeClaimTemplates:
    {{- toYaml . | nindent 4 }}
  {{- end }}
