{{/* The probes of a member. Their defaults are here, because `--reuse-values` from an older chart lacks them. */}}
{{- define "setstone.probes" -}}
{{- $probes := dict }}
{{- range $name, $default := dict
  "readiness" (dict "enabled" true "periodSeconds" 1 "timeoutSeconds" 2 "failureThreshold" 2)
  "liveness" (dict "enabled" true "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6)
  "startup" (dict "enabled" false "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 60) }}
{{- $probe := mergeOverwrite $default (index $.Values (printf "%sProbe" $name) | default dict) }}
{{- with index $.Values (printf "custom%sProbe" (title $name)) }}
{{- $_ := set $probes (printf "%sProbe" $name) . }}
{{- else }}
{{- if $probe.enabled }}
{{- $get := dict "path" (ternary "/readyz" "/livez" (eq $name "readiness")) "port" "admin" }}
{{- $_ := set $probes (printf "%sProbe" $name) (set (omit $probe "enabled") "httpGet" $get) }}
{{- end }}
{{- end }}
{{- end }}
{{- with $probes }}{{ include "setstone.render" (dict "value" . "context" $) }}{{ end }}
{{- end -}}

{{/* The affinity of a member: the value, or what the presets make. */}}
{{- define "setstone.affinity" -}}
{{- $affinity := dict }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "setstone.selector" . | fromYaml)) }}
{{- if eq .Values.podAntiAffinityPreset "hard" }}
{{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
{{- else if eq .Values.podAntiAffinityPreset "soft" }}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 1 "podAffinityTerm" $term))) }}
{{- end }}
{{- $node := .Values.nodeAffinityPreset | default dict }}
{{- $nodeTerm := dict "matchExpressions" (list (dict "key" $node.key "operator" "In" "values" $node.values)) }}
{{- if eq (toString $node.type) "hard" }}
{{- $_ := set $affinity "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" (list $nodeTerm))) }}
{{- else if eq (toString $node.type) "soft" }}
{{- $_ := set $affinity "nodeAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 1 "preference" $nodeTerm))) }}
{{- end }}
{{- $affinity = .Values.affinity | default $affinity | deepCopy }}
{{- /* The scheduler ignores both default spread constraints on a node without a zone label. This term applies there too. */}}
{{- if not (or (kindIs "slice" .Values.topologySpreadConstraints) (hasKey $affinity "podAntiAffinity")) }}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term))) }}
{{- end }}
{{- with $affinity }}{{ include "setstone.render" (dict "value" . "context" $) }}{{ end }}
{{- end -}}

{{/* Empty if the values opt out of the ServiceAccount's token. */}}
{{- define "setstone.mountsToken" -}}
{{- if ne (toJson .Values.automountServiceAccountToken) "false" }}true{{ end -}}
{{- end -}}

{{/* The resources of a container, as JSON. Kubernetes refuses a request above the limit, so the default yields to it. */}}
{{- define "setstone.resources" -}}
{{- $resources := .Values.resources | default dict | deepCopy -}}
{{- $requests := $resources.requests | default dict -}}
{{- with ($resources.limits | default dict).memory -}}
{{- if and (eq (toString $requests.memory) "256Mi") (lt (include "setstone.bytes" . | int64) (include "setstone.bytes" "256Mi" | int64)) -}}
{{- $_ := set $requests "memory" . -}}
{{- end -}}
{{- end -}}
{{- toJson $resources -}}
{{- end -}}

{{/* The annotation that lets the Cluster Autoscaler evict a pod in spite of its volume `tmp`. */}}
{{- define "setstone.evictable" -}}
cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: tmp
{{- end -}}

{{/* Codes of the problems that fail no test and raise no alert, as JSON. Pods without a token always have one. */}}
{{- define "setstone.acceptedProblems" -}}
{{- $codes := .Values.acceptedProblems | default list -}}
{{- ternary (append $codes "stateful_set_unreadable") $codes (empty (include "setstone.mountsToken" .)) | uniq | toJson -}}
{{- end -}}
