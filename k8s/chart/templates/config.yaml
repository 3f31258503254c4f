{{- $settings := include "setstone.settings" . | fromYaml }}
{{- with $settings.Error }}{{ fail (printf "the values give invalid settings: %s" .) }}{{ end }}
{{- $shared := include "setstone.sharedConfig" . | fromJson }}
{{- $recorded := dig "metadata" "annotations" dict $shared }}

{{- /*
No upgrade or rollback may delete a ConfigMap with a digest, because pods of its revision read it. The last ten stay in
the release, as many as Helm's history has: older versions of Helm 3 cannot roll back to an object that exists outside it.
*/}}
{{- $options := list (get (.Values.commonAnnotations | default dict) "argocd.argoproj.io/sync-options") "Prune=false" }}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" (compact $options | join ",")
  "argocd.argoproj.io/compare-options" "IgnoreExtraneous" "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{- $own := include "setstone.digest" . }}
{{- $digests := prepend (get $recorded "setstone/revisions" | splitList ",") $own | compact | uniq }}
{{- $existing := list }}
{{- range $digest := slice $digests 0 (min 10 (len $digests)) }}
{{- $data := $settings }}
{{- if ne $digest $own }}
{{- $name := printf "%s-%s" (include "setstone.fullname" $) $digest }}
{{- $data = (include "setstone.lookup" (list "v1" "ConfigMap" (include "setstone.namespace" $) $name) | fromJson).data }}
{{- end }}
{{- with $data }}
{{- $existing = append $existing $digest }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "setstone.metadata" (dict "context" $ "suffix" (printf "-%s" $digest) "annotations" $keep) | nindent 2 }}
data:
  {{- toYaml . | nindent 2 }}
---
{{- end }}
{{- end }}

{{- $annotations := dict }}
{{- with $existing }}{{ $_ := set $annotations "setstone/revisions" (join "," .) }}{{ end }}
{{- if include "setstone.needsFallback" . }}{{ $_ := set $annotations "setstone/fallback" "true" }}{{ end }}
{{- /* If this revision does not read the shared ConfigMap, it keeps the settings of the last one that did. */}}
{{- if and $shared (not (include "setstone.sharesSettings" .)) }}
{{- $settings = $shared.data }}
{{- $_ := set $annotations "setstone/expected" (include "setstone.expected" .) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "setstone.metadata" (dict "context" . "annotations" $annotations) | nindent 2 }}
data:
  {{- toYaml $settings | nindent 2 }}
