{{/* Not empty if extraEnvVars gives a variable a value. Arguments: context, name. */}}
{{- define "setstone.hasVariable" -}}
{{- range .context.Values.extraEnvVars }}{{ if and (eq (toString .name) $.name) (or .value .valueFrom) }}true{{ end }}{{ end -}}
{{- end -}}

{{/* Not empty if the values make clients show a password or a certificate. */}}
{{- define "setstone.requiresLogin" -}}
{{- $client := .Values.auth.client -}}
{{- if or (include "setstone.hasUsers" .) (and $client.secureTransport $client.enableAuthentication)
  (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_ROOT_PASSWORD_FILE"))
  (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_TRUSTED_CA_FILE")) }}true{{ end -}}
{{- end -}}

{{/* Annotation of a StatefulSet whose clients need no login, and must be in its namespace. */}}
{{- define "setstone.confinedAnnotation" -}}
{{- if not (or (include "setstone.requiresLogin" .) .Values.exposeWithoutLogin) }}setstone/confined: "true"{{ end -}}
{{- end -}}

{{/*
Not empty in the upgrade that adds a login to a confined store. Its pods ask for none until the rollout has ended, but a
Service or a NetworkPolicy changes at once.
*/}}
{{- define "setstone.awaitsLogin" -}}
{{- $wasConfined := dig "metadata" "annotations" "setstone/confined" "" (include "setstone.installed" . | fromJson) -}}
{{- if and $wasConfined (include "setstone.requiresLogin" .) (not .Values.exposeWithoutLogin) }}true{{ end -}}
{{- end -}}

{{/* Not empty if clients outside the namespace may reach the client port. */}}
{{- define "setstone.mayExpose" -}}
{{- if not (or (include "setstone.confinedAnnotation" .) (include "setstone.awaitsLogin" .)) }}true{{ end -}}
{{- end -}}

{{/* Not empty if a rule of extraIngress includes the peer port. A rule without a port includes all. */}}
{{- define "setstone.rulesOpenPeerPort" -}}
{{- range $rule := include "setstone.render" (dict "value" (.Values.networkPolicy.extraIngress | default list) "context" .) | fromYamlArray -}}
{{- range $rule.ports | default (list dict) -}}
{{- $port := include "setstone.scalar" .port -}}
{{- $isInRange := and (le (atoi $port) 2380) (ge (int .endPort) 2380) -}}
{{- if and (eq (.protocol | default "TCP") "TCP") (or (has $port (list "" "peer" "2380")) $isInRange) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Not empty if the store has a root password, and the values state no protection of its peer port. The NetworkPolicy is
none, because many network plugins ignore it.
*/}}
{{- define "setstone.lacksPeerProtection" -}}
{{- $peer := .Values.auth.peer -}}
{{- $isProtected := or $peer.secureTransport $peer.networkProtected
  (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_PEER_TRUSTED_CA_FILE")) -}}
{{- range .Values.extraEnvVars -}}
{{- if eq (toString .name) "SETSTONE_PEER_NETWORK_PROTECTED" -}}
{{- $isProtected = or $isProtected .valueFrom (eq (toString .value) "true") -}}
{{- end -}}
{{- end -}}
{{- $hasPassword := or (include "setstone.hasUsers" .)
  (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_ROOT_PASSWORD_FILE")) -}}
{{- if and $hasPassword (not $isProtected) }}true{{ end -}}
{{- end -}}
