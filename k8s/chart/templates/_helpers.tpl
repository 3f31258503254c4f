{{- define "setstone.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/*
Name of the StatefulSet and most objects. Kubernetes adds up to 11 characters to the name of a StatefulSet and
uses the result as a label, which may have 63.
*/}}
{{- define "setstone.fullname" -}}
{{- $name := include "setstone.name" . -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "setstone.namespace" -}}
{{- .Values.namespaceOverride | default .Release.Namespace -}}
{{- end -}}

{{- define "setstone.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- tpl (.Values.serviceAccount.name | default "") . | default (include "setstone.fullname" .) -}}
{{- else -}}
{{- tpl (.Values.serviceAccount.name | default "") . | default "default" -}}
{{- end -}}
{{- end -}}

{{/* Renders a value that may contain templates. */}}
{{- define "setstone.render" -}}
{{- tpl (toYaml .value) .context -}}
{{- end -}}

{{/* Renders a number or a text, and nothing for null. Helm would print a million from a file of values as 1e+06. */}}
{{- define "setstone.scalar" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end -}}
{{- end -}}

{{/* Not empty if the cluster has the user root. A password is enough, unless auth.rbac.create is false. */}}
{{- define "setstone.hasUsers" -}}
{{- /* `--reuse-values` keeps the values of an older chart, which lacks some. */ -}}
{{- $rbac := .Values.auth.rbac | default dict -}}
{{- if ternary $rbac.create (or $rbac.rootPassword $rbac.existingSecret) (kindIs "bool" $rbac.create) }}true{{ end -}}
{{- end -}}

{{/*
A security context, as JSON. Arguments: context, value. OpenShift assigns users and groups itself, and refuses pods
that name others.
*/}}
{{- define "setstone.securityContext" -}}
{{- $value := .value | default dict -}}
{{- $adapt := dig "compatibility" "openshift" "adaptSecurityContext" "auto" (.context.Values.global | default dict) -}}
{{- $isOpenShift := .context.Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") $isOpenShift) -}}
{{- $value = omit $value "runAsUser" "runAsGroup" "fsGroup" -}}
{{- end -}}
{{- ternary (omit $value "enabled") dict (dig "enabled" true $value) | toJson -}}
{{- end -}}

{{/* Labels that select the pods of this release. They must never change: a StatefulSet keeps its selector. */}}
{{- define "setstone.selector" -}}
app.kubernetes.io/name: {{ include "setstone.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Merges the maps in `all`, which may contain templates. The first one wins. Arguments: context, all. */}}
{{- define "setstone.merged" -}}
{{- $merged := dict -}}
{{- range reverse .all }}{{ range $name, $value := . }}
{{- $_ := set $merged (tpl $name $.context) (tpl $value $.context) }}
{{- end }}{{ end -}}
{{- with $merged }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/*
Name, namespace, labels and annotations of an object. Arguments: context, and optionally suffix (of the name),
namespace, labels, annotations.
*/}}
{{- define "setstone.metadata" -}}
name: {{ include "setstone.fullname" .context }}{{ .suffix }}
namespace: {{ .namespace | default (include "setstone.namespace" .context) | quote }}
labels:
  {{- $chart := .context.Chart }}
  {{- $own := dict "app.kubernetes.io/managed-by" .context.Release.Service "app.kubernetes.io/version" $chart.AppVersion
    "helm.sh/chart" (printf "%s-%s" $chart.Name $chart.Version | replace "+" "_") }}
  {{- $all := list (include "setstone.selector" .context | fromYaml) .labels .context.Values.commonLabels $own }}
  {{- include "setstone.merged" (dict "context" .context "all" $all) | nindent 2 }}
{{- with include "setstone.merged" (dict "context" .context "all" (list .annotations .context.Values.commonAnnotations)) }}
annotations:
  {{- . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "setstone.image" -}}
{{- $registry := .Values.global.imageRegistry | default .Values.image.registry -}}
{{- $separator := ternary "@" ":" (ne .Values.image.digest "") -}}
{{- $version := .Values.image.digest | default .Values.image.tag | default .Chart.AppVersion -}}
{{- with $registry }}{{ . }}/{{ end }}{{ .Values.image.repository }}{{ $separator }}{{ $version -}}
{{- end -}}

{{/* Helm's `lookup`, as JSON. It takes a list of the same arguments. Tests replace it to play the cluster. */}}
{{- define "setstone.lookup" -}}
{{- lookup (index . 0) (index . 1) (index . 2) (index . 3) | default dict | toJson -}}
{{- end -}}

{{/* The StatefulSet of this release in the cluster, as JSON. Empty before the installation. */}}
{{- define "setstone.installed" -}}
{{- include "setstone.lookup" (list "apps/v1" "StatefulSet" (include "setstone.namespace" .) (include "setstone.fullname" .)) -}}
{{- end -}}

{{/*
What Kubernetes refuses to change in a StatefulSet: the claims for volumes and the order of the pods. An
upgrade keeps those of the installed one, so that other values do not make it fail.
*/}}
{{- define "setstone.kept" -}}
{{- $set := include "setstone.installed" . | fromJson -}}
{{- if $set -}}
{{- $claims := dig "spec" "volumeClaimTemplates" list $set -}}
{{- dict "podManagementPolicy" $set.spec.podManagementPolicy "volumeClaimTemplates" $claims | toJson -}}
{{- else -}}
{{- $claims := ternary (list (include "setstone.claim" . | fromYaml)) list .Values.persistence.enabled -}}
{{- dict "podManagementPolicy" .Values.podManagementPolicy "volumeClaimTemplates" $claims | toJson -}}
{{- end -}}
{{- end -}}

{{/* The API server adds apiVersion and kind, and a tool that compares would find them missing forever. */}}
{{- define "setstone.claim" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data
  {{- with .Values.persistence.labels }}
  labels:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.persistence.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  accessModes:
    {{- toYaml .Values.persistence.accessModes | nindent 4 }}
  resources:
    requests:
      storage: {{ .Values.persistence.size | quote }}
  {{- with .Values.global.storageClass | default .Values.persistence.storageClass | default .Values.global.defaultStorageClass }}
  storageClassName: {{ ternary "" . (eq . "-") | quote }}
  {{- end }}
  {{- with .Values.persistence.selector }}
  selector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}

{{/* Secret with the certificate of `client` or `peer`. Arguments: context, port. */}}
{{- define "setstone.tlsSecret" -}}
{{- $auth := index .context.Values.auth .port -}}
{{- tpl ($auth.existingSecret | default "") .context | default (printf "%s-%s-tls" (include "setstone.fullname" .context) .port) -}}
{{- end -}}

{{/* Not empty if Kubernetes deletes the volume of a pod that is scaled away. */}}
{{- define "setstone.deletesVolumes" -}}
{{- if and .Values.persistence.enabled (eq (dig "persistentVolumeClaimRetentionPolicy" "whenScaled" "" .Values.AsMap) "Delete") }}true{{ end }}
{{- end -}}

{{/* Name of the Secret with the password of root, and its key there. */}}
{{- define "setstone.rootSecret" -}}
{{- tpl (.Values.auth.rbac.existingSecret | default "") . | default (printf "%s-root" (include "setstone.fullname" .)) -}}
{{- end -}}
{{- define "setstone.rootKey" -}}
{{- .Values.auth.rbac.existingSecretPasswordKey | default "etcd-root-password" | quote -}}
{{- end -}}

{{/* Milliseconds of a time such as 1h30m. */}}
{{- define "setstone.millis" -}}
{{- $sum := 0.0 -}}
{{- range regexFindAll "[0-9.]+(ms|s|m|h|d)" . -1 -}}
{{- $unit := get (dict "ms" 1 "s" 1000 "m" 60000 "h" 3600000 "d" 86400000) (regexFind "[a-z]+" .) -}}
{{- $sum = addf $sum (mulf (regexFind "[0-9.]+" .) $unit) -}}
{{- end -}}
{{- int64 $sum -}}
{{- end -}}

{{/* Bytes of a number, or of a quantity such as 8Gi. */}}
{{- define "setstone.bytes" -}}
{{- $text := include "setstone.scalar" . -}}
{{- $unit := regexFind "[kKMGTPE]i?" $text | title -}}
{{- $bytes := float64 (regexFind "[0-9.]+(e[+]?[0-9]+)?" $text) -}}
{{- range until (int (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trimSuffix "i" $unit))) -}}
{{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) -}}
{{- end -}}
{{- /* The API server writes 1.1Gi in thousandths of a byte. */ -}}
{{- int64 (divf $bytes (ternary 1000 1 (hasSuffix "m" $text))) -}}
{{- end -}}

{{/* Bytes of the volume that a quota needs: three times the quota, and 256Mi. */}}
{{- define "setstone.neededBytes" -}}
{{- add (mul 3 (include "setstone.bytes" . | int64)) 268435456 -}}
{{- end -}}

{{/* Sources of the variables of a container. A later one wins. */}}
{{- define "setstone.envFrom" -}}
{{- $isShared := include "setstone.sharesSettings" . }}
{{- with include "setstone.digest" . }}
- configMapRef:
    name: {{ include "setstone.fullname" $ }}-{{ . }}
    {{- if $isShared }}
    optional: true
    {{- end }}
{{- end }}
{{- if $isShared }}
- configMapRef:
    name: {{ include "setstone.fullname" . }}
{{- end }}
{{- with .Values.extraEnvVarsCM }}
- configMapRef:
    name: {{ tpl . $ | quote }}
{{- end }}
{{- with .Values.extraEnvVarsSecret }}
- secretRef:
    name: {{ tpl . $ | quote }}
{{- end }}
{{- end -}}
