{{- if .Values.certManager.enabled }}
{{- $name := include "setstone.fullname" . }}
{{- $own := false }}
{{- range $port := list "client" "peer" }}
{{- $auth := index $.Values.auth $port }}
{{- $issuer := index $.Values.certManager (printf "%sIssuerRef" $port) }}
{{- if and $auth.secureTransport (not $auth.existingSecret) }}
{{- if not $issuer }}
{{- $own = true }}
{{- $issuer = dict "kind" "Issuer" "name" (printf "%s-%s-ca" $name $port) }}
# Each port has its own CA, so a client's certificate never opens the peer port.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "setstone.metadata" (dict "context" $ "suffix" (printf "-%s-ca" $port)) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-{{ $port }}-ca
  secretName: {{ $name }}-{{ $port }}-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    kind: Issuer
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "setstone.metadata" (dict "context" $ "suffix" (printf "-%s-ca" $port)) | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-{{ $port }}-ca
---
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "setstone.metadata" (dict "context" $ "suffix" (printf "-%s" $port)) | nindent 2 }}
spec:
  commonName: {{ $name }}{{ if eq $port "peer" }}-peer{{ end }}
  secretName: {{ include "setstone.tlsSecret" (dict "context" $ "port" $port) }}
  duration: {{ $.Values.certManager.duration }}
  {{- /* Without it, cert-manager renews after two thirds. */}}
  {{- if lt (include "setstone.millis" $.Values.certManager.renewBefore | int64) (include "setstone.millis" $.Values.certManager.duration | int64) }}
  renewBefore: {{ $.Values.certManager.renewBefore }}
  {{- end }}
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  dnsNames:
    {{- if eq $port "client" }}
    - localhost
    - {{ $name }}
    - {{ $name }}.{{ include "setstone.namespace" $ }}
    - {{ $name }}.{{ include "setstone.namespace" $ }}.svc
    - {{ $name }}.{{ include "setstone.namespace" $ }}.svc.{{ $.Values.clusterDomain }}
    {{- range $.Values.certManager.extraDnsNames }}
    - {{ tpl . $ | quote }}
    {{- end }}
    {{- end }}
    - "*.{{ $name }}-peers.{{ include "setstone.namespace" $ }}.svc.{{ $.Values.clusterDomain }}"
  {{- if eq $port "client" }}
  ipAddresses:
    - 127.0.0.1
    {{- range $.Values.certManager.extraIpAddresses }}
    - {{ . | quote }}
    {{- end }}
  {{- end }}
  issuerRef:
    {{- toYaml $issuer | nindent 4 }}
---
{{- end }}
{{- end }}
{{- if $own }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "setstone.metadata" (dict "context" . "suffix" "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- end }}
{{- end }}
