{{- $headless := .Values.service.headless }}
# Gives every pod a DNS name. Unready pods are included, because pods must find each other to become ready.
apiVersion: v1
kind: Service
metadata:
  {{- $labels := dict "app.kubernetes.io/component" "peers" }}
  {{- include "setstone.metadata" (dict "context" . "suffix" "-peers" "labels" $labels "annotations" $headless.annotations) | nindent 2 }}
spec:
  clusterIP: None
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    {{- include "setstone.selector" . | nindent 4 }}
  ports:
    - name: grpc-peer
      {{- if .Values.auth.peer.secureTransport }}
      # By the name alone, Istio would expect gRPC without TLS.
      appProtocol: tls
      {{- end }}
      port: 2380
      targetPort: peer
---
# For clients. It leads to the ready pods.
apiVersion: v1
kind: Service
metadata:
  {{- include "setstone.metadata" (dict "context" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  {{- $type := .Values.service.type | default "ClusterIP" }}
  {{- $fields := list "clusterIP" "externalIPs" "ipFamilyPolicy" "sessionAffinity" "sessionAffinityConfig" "trafficDistribution" }}
  {{- if ne $type "ClusterIP" }}
  {{- $fields = concat $fields (list "type" "externalTrafficPolicy") }}
  {{- end }}
  {{- if eq $type "LoadBalancer" }}
  {{- $fields = concat $fields (list "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges") }}
  {{- end }}
  {{- range $field := $fields }}
  {{- with index $.Values.service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "setstone.selector" . | nindent 4 }}
  ports:
    - name: grpc-client
      {{- if .Values.auth.client.secureTransport }}
      # By the name alone, Istio would expect gRPC without TLS.
      appProtocol: tls
      {{- end }}
      port: {{ .Values.service.ports.client }}
      targetPort: client
      {{- with and (ne $type "ClusterIP") .Values.service.nodePorts.client }}
      nodePort: {{ . }}
      {{- end }}
