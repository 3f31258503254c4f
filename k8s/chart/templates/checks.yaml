{{- /* Renders nothing. Fails if a value is set that cannot take effect or would delete the data, and names it. */}}
{{- $v := .Values.AsMap }}
{{- $client := $v.auth.client }}
{{- $peer := $v.auth.peer }}
{{- $rbac := $v.auth.rbac | default dict }}
{{- $hasUsers := include "setstone.hasUsers" . }}
{{- $variables := toJson $v.extraEnvVars }}
{{- $mayHaveVariables := or $v.extraEnvVarsCM $v.extraEnvVarsSecret }}
{{- $issues := dict }}
{{- range $port := list "client" "peer" }}
{{- $auth := index $v.auth $port }}
{{- $_ := set $issues $port (and $v.certManager.enabled $auth.secureTransport (not $auth.existingSecret)) }}
{{- end }}

{{- /* A rule has a condition, its description, and the values that need it, with their defaults. */}}
{{- $rules := list
  (list false "a parent chart that names it as the condition of this one" (dict "enabled" true))
  (list $hasUsers "authentication: auth.rbac.rootPassword or auth.rbac.existingSecret, and auth.rbac.create not false" (dict
    "auth.rbac.rootPassword" "" "auth.rbac.existingSecret" "" "auth.rbac.existingSecretPasswordKey" "etcd-root-password"))
  (list (not $rbac.existingSecret) "an empty auth.rbac.existingSecret" (dict "auth.rbac.rootPassword" ""))
  (list $client.secureTransport "auth.client.secureTransport" (dict
    "auth.client.existingSecret" "" "auth.client.enableAuthentication" false "auth.client.certFilename" "tls.crt"
    "auth.client.certKeyFilename" "tls.key" "auth.client.caFilename" "ca.crt"))
  (list $client.caFilename "auth.client.caFilename" (dict "auth.client.enableAuthentication" false))
  (list $peer.secureTransport "auth.peer.secureTransport" (dict
    "auth.peer.existingSecret" "" "auth.peer.certFilename" "tls.crt" "auth.peer.certKeyFilename" "tls.key"
    "auth.peer.caFilename" "ca.crt"))
  (list (not $issues.client) "a Secret that cert-manager does not write" (dict
    "auth.client.certFilename" "tls.crt" "auth.client.certKeyFilename" "tls.key"
    "auth.client.caFilename" (ternary "" "ca.crt" (empty $client.caFilename))))
  (list (not $issues.peer) "a Secret that cert-manager does not write" (dict
    "auth.peer.certFilename" "tls.crt" "auth.peer.certKeyFilename" "tls.key" "auth.peer.caFilename" "ca.crt"))
  (list (or $issues.client $issues.peer) "certManager.enabled and a port with secureTransport and no existingSecret" (dict
    "certManager.enabled" false "certManager.duration" "2160h" "certManager.renewBefore" "720h"))
  (list $issues.client "certManager.enabled and auth.client.secureTransport, with no auth.client.existingSecret" (dict
    "certManager.clientIssuerRef" dict))
  (list $issues.peer "certManager.enabled and auth.peer.secureTransport, with no auth.peer.existingSecret" (dict
    "certManager.peerIssuerRef" dict))
  (list (or $v.autoCompactionRetention $mayHaveVariables (contains "AUTO_COMPACTION_RETENTION" $variables))
    "autoCompactionRetention" (dict "autoCompactionMode" ""))
  (list (or ($v.backup | default dict).to $mayHaveVariables (contains "SETSTONE_BACKUP_TO" $variables))
    "backup.to" (dict "backup.every" "" "backup.changes" false "backup.keep" nil "backup.keepFor" "" "backup.check.schedule" ""))
  (list (dig "check" "schedule" "" ($v.backup | default dict)) "backup.check.schedule" (dict "backup.check.maxAge" ""))
  (list (or $v.seed $mayHaveVariables (contains `"SETSTONE_SEED"` $variables))
    "seed" (dict "seedMayBeEmpty" false "seedAt" "" "seedCluster" "" "seedRevision" ""))
  (list (not $v.affinity) "an empty affinity" (dict "podAntiAffinityPreset" ""))
  (list (dig "enabled" true ($v.podSecurityContext | default dict)) "podSecurityContext.enabled" (dict
    "podSecurityContext" (dict "enabled" false "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532
      "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault"))))
  (list (dig "enabled" true ($v.containerSecurityContext | default dict)) "containerSecurityContext.enabled" (dict
    "containerSecurityContext" (dict "enabled" false "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true
      "capabilities" (dict "drop" (list "ALL")))))
  (list $v.persistence.enabled "persistence.enabled" (dict
    "persistence.storageClass" "" "persistence.accessModes" (list "ReadWriteOnce") "persistence.annotations" dict
    "persistence.labels" dict "persistence.selector" dict
    "persistentVolumeClaimRetentionPolicy.whenScaled" "Retain" "persistentVolumeClaimRetentionPolicy.whenDeleted" "Retain"))
  (list (not $v.persistence.enabled) "persistence.enabled=false" (dict "persistence.medium" ""))
  (list (ne $v.service.type "ClusterIP") "service.type NodePort or LoadBalancer" (dict "service.nodePorts.client" nil))
  (list (eq $v.service.type "LoadBalancer") "service.type LoadBalancer" (dict "service.loadBalancerSourceRanges" list))
  (list $v.serviceAccount.create "serviceAccount.create" (dict "serviceAccount.annotations" dict))
  (list $v.pdb.create "pdb.create" (dict "pdb.maxUnavailable" 1 "pdb.minAvailable" nil))
  (list (not (include "setstone.scalar" $v.pdb.minAvailable)) "an empty pdb.minAvailable" (dict
    "pdb.maxUnavailable" (ternary "" 1 (eq (toJson $v.pdb.maxUnavailable) `""`))))
  (list $v.networkPolicy.enabled "networkPolicy.enabled" (dict
    "networkPolicy.allowExternal" true "networkPolicy.extraIngress" list))
  (list $v.metrics.serviceMonitor.enabled "metrics.serviceMonitor.enabled" (dict
    "metrics.serviceMonitor.namespace" "" "metrics.serviceMonitor.interval" "" "metrics.serviceMonitor.scrapeTimeout" ""
    "metrics.serviceMonitor.job" "" "metrics.serviceMonitor.additionalLabels" dict "metrics.serviceMonitor.relabelings" list
    "metrics.serviceMonitor.metricRelabelings" list))
  (list $v.metrics.prometheusRule.enabled "metrics.prometheusRule.enabled" (dict
    "metrics.prometheusRule.namespace" "" "metrics.prometheusRule.additionalLabels" dict "metrics.prometheusRule.rules" list))
  (list $v.metrics.dashboards.enabled "metrics.dashboards.enabled" (dict
    "metrics.dashboards.namespace" "" "metrics.dashboards.labels" (dict "grafana_dashboard" "1")
    "metrics.dashboards.annotations" dict))
}}

{{- /* Kubernetes cannot change these in a StatefulSet. An upgrade keeps them, and refuses a request for others. */}}
{{- $installed := include "setstone.installed" . | fromJson }}
{{- $wrong := list }}
{{- if $installed }}
{{- $remedy := "a new StatefulSet: run `kubectl delete statefulset --cascade=orphan` first" }}
{{- $claims := dig "spec" "volumeClaimTemplates" list $installed }}
{{- if ne (not $claims) (not $v.persistence.enabled) }}
{{- $wrong = append $wrong (printf "persistence.enabled is %t in the installed release, and a change needs %s" (not (not $claims)) $remedy) }}
{{- end }}
{{- $rules = append $rules (list (eq $installed.spec.podManagementPolicy $v.podManagementPolicy) $remedy (dict "podManagementPolicy" "OrderedReady")) }}
{{- $wanted := include "setstone.claim" . | fromYaml }}
{{- range $claim := $claims }}
{{- range list
  (list "spec" "storageClassName" "storageClass" "") (list "spec" "accessModes" "accessModes" (list "ReadWriteOnce"))
  (list "spec" "selector" "selector" dict) (list "metadata" "labels" "labels" dict) (list "metadata" "annotations" "annotations" dict) }}
{{- $isKept := eq (toJson (dig (index . 0) (index . 1) nil $claim)) (toJson (dig (index . 0) (index . 1) nil $wanted)) }}
{{- $rules = append $rules (list $isKept $remedy (dict (printf "persistence.%s" (index . 2)) (index . 3))) }}
{{- end }}
{{- end }}
{{- end }}

{{- range $rule := $rules }}
{{- if not (index $rule 0) }}
{{- range $path, $default := index $rule 2 }}
{{- $value := $v }}
{{- range splitList "." $path }}
{{- $value = dig . nil ($value | default dict) }}
{{- end }}
{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */}}
{{- if not (has (toJson $value) (list (toJson $default) "null" (ternary `""` "null" (kindIs "invalid" $default)))) }}
{{- $wrong = append $wrong (printf "%s has no effect: it needs %s" $path (index $rule 1)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Under a parent chart, the other global values belong to other charts. */}}
{{- if not (contains "/charts/" .Template.BasePath) }}
{{- $global := $v.global | default dict }}
{{- $compatibility := $global.compatibility | default dict }}
{{- range $prefix, $unknown := dict
  "global" (omit $global "imageRegistry" "imagePullSecrets" "storageClass" "defaultStorageClass" "compatibility")
  "global.compatibility" (omit $compatibility "openshift")
  "global.compatibility.openshift" (omit ($compatibility.openshift | default dict) "adaptSecurityContext") }}
{{- range $name, $_ := $unknown }}
{{- $wrong = append $wrong (printf "%s.%s has no effect: this chart does not know it" $prefix $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and $hasUsers (not $rbac.existingSecret) (not $rbac.rootPassword) }}
{{- $wrong = append $wrong "auth.rbac.create needs auth.rbac.existingSecret or auth.rbac.rootPassword" }}
{{- end }}
{{- if and (include "setstone.deletesVolumes" .) (eq (int $v.replicaCount) 0) }}
{{- $wrong = append $wrong "replicaCount 0 would delete all volumes, because persistentVolumeClaimRetentionPolicy.whenScaled is Delete: set it to Retain to pause the cluster" }}
{{- end }}
{{- with $wrong }}
{{- fail (printf "\n%s" (join "\n" (uniq .))) }}
{{- end }}
