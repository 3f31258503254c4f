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

{{/* Not empty if the NetworkPolicy admits only the members to the peer port. A rule without a port admits to all. */}}
{{- define "setstone.policyClosesPeerPort" -}}
{{- $isClosed := .Values.networkPolicy.enabled -}}
{{- range $rule := include "setstone.render" (dict "value" (.Values.networkPolicy.extraIngress | default list) "context" .) | fromYamlArray -}}
{{- range $rule.ports | default (list dict) -}}
{{- $port := include "setstone.scalar" .port -}}
{{- $isInRange := and (le (atoi $port) 2380) (ge (int .endPort) 2380) -}}
{{- if and (eq (.protocol | default "TCP") "TCP") (or (has $port (list "" "peer" "2380")) $isInRange) }}{{ $isClosed = false }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if $isClosed }}true{{ end -}}
{{- end -}}

{{/* Not empty if only the members reach the peer port, by auth.peer.networkProtected or else by the NetworkPolicy. */}}
{{- define "setstone.peerNetworkProtected" -}}
{{- $stated := .Values.auth.peer.networkProtected -}}
{{- if ternary $stated (include "setstone.policyClosesPeerPort" .) (kindIs "bool" $stated) }}true{{ end -}}
{{- end -}}

{{/* What to do if the store has users, and the values show nothing that protects its peer port. Otherwise empty. */}}
{{- define "setstone.openPeerPort" -}}
{{- if and (include "setstone.hasUsers" .) (not .Values.auth.peer.secureTransport) (not (include "setstone.peerNetworkProtected" .))
  (not (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_PEER_NETWORK_PROTECTED")))
  (not (include "setstone.hasVariable" (dict "context" . "name" "SETSTONE_PEER_TRUSTED_CA_FILE"))) -}}
auth.rbac does not protect the peer port, which gives all data to every pod that reaches it.
Set auth.peer.secureTransport, or networkPolicy.enabled with no rule in extraIngress that includes port 2380.
If a mesh or a policy of your own admits only the members, set auth.peer.networkProtected=true.
{{- end -}}
{{- end -}}
