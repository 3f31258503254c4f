{{- /* Renders nothing. Fails if a value is set that cannot take effect or would delete or expose the data, and names it. */}}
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

{{- $backup := $v.backup | default dict }}
{{- $check := $backup.check | default dict }}
{{- $metrics := $v.metrics }}
{{- $node := $v.nodeAffinityPreset | default dict }}

{{- /* Whether somebody has decided about a feature. One that is switched off ignores its values, which another file may set. */}}
{{- $set := dict }}
{{- range $name, $switch := dict "users" $rbac.create "client" $client.secureTransport "peer" $peer.secureTransport
  "certManager" $v.certManager.enabled "retention" $v.autoCompactionRetention "backup" $backup.to "check" $check.schedule
  "standby" ($v.standby | default dict).source "seed" $v.seed "node" $node.type "service" $v.service.type "serviceMonitor" $metrics.serviceMonitor.enabled
  "podMonitor" ($metrics.podMonitor | default dict).enabled "prometheusRule" $metrics.prometheusRule.enabled
  "dashboards" $metrics.dashboards.enabled "startupProbe" ($v.startupProbe | default dict).enabled }}
{{- $_ := set $set $name (not (kindIs "invalid" $switch)) }}
{{- end }}
{{- $isTlsOff := and (or $set.client $set.peer) (not $client.secureTransport) (not $peer.secureTransport) }}
{{- $isIssuingOff := or $isTlsOff (and $set.certManager (not $v.certManager.enabled)) }}

{{- /* A rule has a condition, its description, and the values that need it, with their defaults. */}}
{{- $rules := list
  (list false "a parent chart that names it as the condition of this one" (dict "enabled" true))
  (list (or $hasUsers $set.users) "auth.rbac.rootPassword or auth.rbac.existingSecret" (dict
    "auth.rbac.existingSecretPasswordKey" "etcd-root-password" "auth.roles" dict "auth.users" dict))
  (list (or $hasUsers $set.users $v.limits) "auth.users, auth.roles or limits" (dict "auth.prune" false))
  (list (not (and $hasUsers $rbac.existingSecret)) "an empty auth.rbac.existingSecret" (dict "auth.rbac.rootPassword" ""))
  (list $set.client "auth.client.secureTransport" (dict
    "auth.client.existingSecret" "" "auth.client.enableAuthentication" false "auth.client.certFilename" "tls.crt"
    "auth.client.certKeyFilename" "tls.key" "auth.client.caFilename" "ca.crt"))
  (list (or $client.caFilename (not $client.secureTransport)) "auth.client.caFilename" (dict "auth.client.enableAuthentication" false))
  (list $set.peer "auth.peer.secureTransport" (dict
    "auth.peer.existingSecret" "" "auth.peer.certFilename" "tls.crt" "auth.peer.certKeyFilename" "tls.key"
    "auth.peer.caFilename" "ca.crt"))
  (list (not $issues.client) "a Secret that cert-manager does not write" (dict
    "auth.client.certFilename" "tls.crt" "auth.client.certKeyFilename" "tls.key"
    "auth.client.caFilename" (ternary "" "ca.crt" (empty $client.caFilename))))
  (list (not $issues.peer) "a Secret that cert-manager does not write" (dict
    "auth.peer.certFilename" "tls.crt" "auth.peer.certKeyFilename" "tls.key" "auth.peer.caFilename" "ca.crt"))
  (list (or $issues.client $issues.peer $isIssuingOff) "certManager.enabled and a port with secureTransport and no existingSecret" (dict
    "certManager.enabled" false "certManager.duration" "2160h" "certManager.renewBefore" "720h"))
  (list (or $issues.client $isIssuingOff (and $set.client (not $client.secureTransport)))
    "certManager.enabled and auth.client.secureTransport, with no auth.client.existingSecret" (dict
    "certManager.clientIssuerRef" dict "certManager.extraDnsNames" list "certManager.extraIpAddresses" list))
  (list (or $issues.peer $isIssuingOff (and $set.peer (not $peer.secureTransport)))
    "certManager.enabled and auth.peer.secureTransport, with no auth.peer.existingSecret" (dict "certManager.peerIssuerRef" dict))
  (list (or $set.retention $mayHaveVariables (contains "AUTO_COMPACTION_RETENTION" $variables))
    "autoCompactionRetention" (dict "autoCompactionMode" ""))
  (list (or (dig "to" "" ($v.auditLog | default dict)) $mayHaveVariables (contains "SETSTONE_AUDIT_LOG" $variables))
    "auditLog.to" (dict "auditLog.prefixes" list))
  (list (or $set.backup $mayHaveVariables (contains "SETSTONE_BACKUP_TO" $variables))
    "backup.to" (dict "backup.every" "" "backup.changes" false "backup.keep" nil "backup.keepFor" "" "backup.check.schedule" ""
    "backup.keepDaily" nil "backup.keepWeekly" nil "backup.keepMonthly" nil "backup.compression" "" "backup.keySecret" ""))
  (list $set.check "backup.check.schedule" (dict "backup.check.maxAge" ""))
  (list (or $set.seed $mayHaveVariables (contains `"SETSTONE_SEED"` $variables))
    "seed" (dict "seedMayBeEmpty" false "seedAt" "" "seedCluster" "" "seedRevision" "" "seedKeySecret" ""))
  (list $set.standby "standby.source" (dict "standby.caSecret" "" "standby.certSecret" "" "standby.userSecret" ""))
  (list (not $v.affinity) "an empty affinity" (dict "podAntiAffinityPreset" "" "nodeAffinityPreset.type" ""))
  (list $set.node "nodeAffinityPreset.type" (dict "nodeAffinityPreset.key" "" "nodeAffinityPreset.values" list))
  (list $set.startupProbe "startupProbe.enabled" (dict "startupProbe" dict))
  (list (not $v.persistence.enabled) "persistence.enabled=false" (dict "persistence.medium" ""))
  (list $set.service "service.type NodePort or LoadBalancer" (dict "service.nodePorts.client" nil "service.externalTrafficPolicy" ""))
  (list $set.service "service.type LoadBalancer" (dict
    "service.loadBalancerSourceRanges" list "service.loadBalancerIP" "" "service.loadBalancerClass" ""))
  (list (or (not $v.pdb.create) (not (include "setstone.scalar" $v.pdb.minAvailable))) "an empty pdb.minAvailable" (dict
    "pdb.maxUnavailable" (ternary "" 1 (eq (toJson $v.pdb.maxUnavailable) `""`))))
  (list (or (not $v.networkPolicy.enabled) (kindIs "bool" $v.networkPolicy.allowExternalEgress)) "networkPolicy.allowExternalEgress=false" (dict
    "networkPolicy.extraEgress" list "networkPolicy.kubeAPIServerPorts" list "networkPolicy.kubeAPIServerCIDRs" list))
  (list $set.prometheusRule "metrics.prometheusRule.enabled" (dict
    "metrics.prometheusRule.namespace" "" "metrics.prometheusRule.additionalLabels" dict "metrics.prometheusRule.rules" list
    "metrics.prometheusRule.manualUrl" ""))
  (list $set.dashboards "metrics.dashboards.enabled" (dict
    "metrics.dashboards.namespace" "" "metrics.dashboards.labels" (dict "grafana_dashboard" "1")
    "metrics.dashboards.annotations" dict))
}}
{{- range $monitor := list "serviceMonitor" "podMonitor" }}
{{- range $field, $default := dict "namespace" "" "interval" "" "scrapeTimeout" "" "job" "" "additionalLabels" dict "relabelings" list "metricRelabelings" list }}
{{- $rules = append $rules (list (index $set $monitor) (printf "metrics.%s.enabled" $monitor) (dict (printf "metrics.%s.%s" $monitor $field) $default)) }}
{{- end }}
{{- end }}

{{- /* Kubernetes cannot change these in a StatefulSet. An upgrade keeps them, and refuses a request for others. */}}
{{- $installed := include "setstone.installed" . | fromJson }}
{{- $wrong := list }}
{{- if $installed }}
{{- $remedy := "a new StatefulSet: run `kubectl delete statefulset --cascade=orphan` first" }}
{{- $label := index $installed.spec.selector.matchLabels "app.kubernetes.io/name" }}
{{- if ne $label (include "setstone.name" .) }}
{{- $wrong = append $wrong (printf "nameOverride cannot change: the installed pods are selected by the name %s" $label) }}
{{- end }}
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

{{- /* Under another name, Helm would delete the StatefulSet, and the new one would found an empty cluster. */}}
{{- if and .Release.IsUpgrade (not $installed) (not (include "setstone.sharedConfig" . | fromJson)) }}
{{- range $namespace := list .Release.Namespace (include "setstone.namespace" .) | uniq }}
{{- range (include "setstone.lookup" (list "apps/v1" "StatefulSet" $namespace "") | fromJson).items }}
{{- $labels := .metadata.labels | default dict }}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (regexMatch (printf "^%s-[0-9]+[.]" $.Chart.Name) (get $labels "helm.sh/chart")) }}
{{- $wrong = append $wrong (printf "nameOverride, fullnameOverride and namespaceOverride cannot change: the data belongs to the StatefulSet %s/%s. To move it, install another release with a backup as its seed" $namespace .metadata.name) }}
{{- end }}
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
{{- range $section := list "roles" "users" }}
{{- if hasKey (index $v.auth $section | default dict) "root" }}
{{- $wrong = append $wrong (printf "auth.%s cannot change root: remove it there" $section) }}
{{- end }}
{{- end }}
{{- if and (include "setstone.deletesVolumes" .) (eq (int $v.replicaCount) 0) }}
{{- $wrong = append $wrong "replicaCount 0 would delete all volumes, because persistentVolumeClaimRetentionPolicy.whenScaled is Delete: set it to Retain to pause the cluster" }}
{{- end }}

{{- if not (include "setstone.mayExpose" .) }}
{{- $remedy := "set auth.rbac.existingSecret or auth.client.enableAuthentication. To expose the store all the same, set exposeWithoutLogin=true" }}
{{- if include "setstone.awaitsLogin" . }}
{{- $remedy = "the running pods do not require it yet. Enable authentication in one upgrade, and this value in the next" }}
{{- end }}
{{- if has $v.service.type (list "NodePort" "LoadBalancer") }}
{{- $wrong = append $wrong (printf "service.type %s needs authentication: %s" $v.service.type $remedy) }}
{{- end }}
{{- if $v.service.externalIPs }}
{{- $wrong = append $wrong (printf "service.externalIPs needs authentication: %s" $remedy) }}
{{- end }}
{{- end }}

{{- /* Without access to Kubernetes, an upgrade looks like an installation. So both messages have the steps. */}}
{{- if include "setstone.lacksPeerProtection" . }}
{{- $password := ternary (ternary "auth.rbac.existingSecret" "auth.rbac.rootPassword" (not (empty $rbac.existingSecret))) "SETSTONE_ROOT_PASSWORD_FILE" (not (empty $hasUsers)) }}
{{- $wrong = append $wrong (printf "%s does not protect the peer port, which gives all data to every pod that reaches it" $password) }}
{{- if not (or .Release.IsUpgrade $installed) }}
{{- $wrong = append $wrong "For a new cluster, set auth.peer.secureTransport=true, with certManager.enabled or auth.peer.existingSecret" }}
{{- end }}
{{- $wrong = append $wrong "If your network plugin enforces the NetworkPolicy, or a mesh admits only the members, set auth.peer.networkProtected=true" }}
{{- $wrong = append $wrong "Peer TLS cannot begin in a rollout. For a running cluster, follow docs/reference/kubernetes.md#add-peer-tls" }}
{{- end }}

{{- /* Values with which Kubernetes would refuse an object, or a member would exit. */}}
{{- if not (or $backup.keySecret (contains "SETSTONE_BACKUP_KEY_FILE" $variables)) }}
{{- if regexMatch "^age[+].*://" (tpl ($backup.to | default "") .) }}
{{- $wrong = append $wrong "backup.to begins with age+, and so needs backup.keySecret" }}
{{- end }}
{{- if and (regexMatch "^age[+].*://" (tpl ($v.seed | default "") .)) (not $v.seedKeySecret) (not (contains "SETSTONE_SEED_KEY_FILE" $variables)) }}
{{- $wrong = append $wrong "seed begins with age+, and so needs seedKeySecret or backup.keySecret" }}
{{- end }}
{{- end }}
{{- range $place := list "commonLabels" "podLabels" }}
{{- range $name, $own := include "setstone.selector" $ | fromYaml }}
{{- if ne (tpl (dig $name $own (index $v $place | default dict)) $) $own }}
{{- $wrong = append $wrong (printf "%s cannot change %s, by which the pods are selected" $place $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (eq (toString $v.service.clusterIP) "None") (has $v.service.type (list "NodePort" "LoadBalancer")) }}
{{- $wrong = append $wrong "service.clusterIP None needs service.type ClusterIP" }}
{{- end }}
{{- if and $node.type (not (and $node.key $node.values)) }}
{{- $wrong = append $wrong "nodeAffinityPreset.type needs nodeAffinityPreset.key and nodeAffinityPreset.values" }}
{{- end }}
{{- range $path, $time := dict "backup.every" (list $backup.every "1m") "certManager.duration" (list $v.certManager.duration "1h")
  "certManager.renewBefore" (list $v.certManager.renewBefore "5m") }}
{{- if and (first $time) (lt (include "setstone.millis" (first $time) | int64) (include "setstone.millis" (last $time) | int64)) }}
{{- $wrong = append $wrong (printf "%s must be at least %s" $path (last $time)) }}
{{- end }}
{{- end }}
{{- with $v.certManager }}
{{- if and (ne .renewBefore "720h") (ge (include "setstone.millis" .renewBefore | int64) (include "setstone.millis" .duration | int64)) }}
{{- $wrong = append $wrong "certManager.renewBefore must be shorter than certManager.duration" }}
{{- end }}
{{- end }}
{{- if and (eq (toString $v.autoCompactionMode) "revision") (not (regexMatch "^[0-9]*$" (include "setstone.scalar" $v.autoCompactionRetention))) }}
{{- $wrong = append $wrong "autoCompactionRetention must be a number of revisions, because autoCompactionMode is revision" }}
{{- end }}
{{- with $v.quota }}
{{- $needed := include "setstone.neededBytes" . | int64 }}
{{- if gt $needed (include "setstone.bytes" $v.persistence.size | int64) }}
{{- $wrong = append $wrong (printf "quota needs a persistence.size of %dMi: three times the quota, and 256Mi" (div (add $needed 1048575) 1048576)) }}
{{- end }}
{{- end }}
{{- with $wrong }}
{{- fail (printf "\n%s" (join "\n" (uniq .))) }}
{{- end }}
