{{- $settings := include "setstone.settings" . | fromYaml }}
{{- with $settings.Error }}{{ fail (printf "the values give invalid settings: %s" .) }}{{ end }}
{{- $shared := include "setstone.sharedConfig" . | fromJson }}
{{- $recorded := dig "metadata" "annotations" dict $shared }}
{{- $isShared := include "setstone.sharesSettings" . }}
{{- $checksum := include "setstone.checksum" . }}

{{- /*
Each revision of the pods has a ConfigMap, which no upgrade or rollback may delete. The last ten stay in the release,
as many as Helm's history has: older versions of Helm 3 cannot roll back to an object that exists outside it.
*/}}
{{- $options := list (get (.Values.commonAnnotations | default dict) "argocd.argoproj.io/sync-options") "Prune=false" }}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" (compact $options | join ",")
  "argocd.argoproj.io/compare-options" "IgnoreExtraneous" "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{- $own := ternary (trunc 10 $checksum) "" (empty $isShared) }}
{{- $digests := prepend (get $recorded "setstone/revisions" | splitList ",") $own | compact | uniq }}
{{- $digests = slice $digests 0 (min 10 (len $digests)) }}
{{- range $digest := $digests }}
{{- $data := $settings }}
{{- if ne $digest $own }}
{{- $name := printf "%s-%s" (include "setstone.fullname" $) $digest }}
{{- $data = (include "setstone.lookup" (list "v1" "ConfigMap" (include "setstone.namespace" $) $name) | fromJson).data }}
{{- end }}
{{- with $data }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "setstone.metadata" (dict "context" $ "suffix" (printf "-%s" $digest) "annotations" $keep) | nindent 2 }}
data:
  {{- toYaml . | nindent 2 }}
---
{{- end }}
{{- end }}

{{- /*
Once pods have left the shared ConfigMap, it keeps their settings, and has no checksum. Otherwise it follows the values.
Without access to the cluster these are all that is known, and a tool that prunes would delete it if it were left out.
*/}}
{{- $annotations := dict "setstone/revisions" (join "," $digests) }}
{{- if and $shared (not $isShared) (or (not (hasKey $recorded "checksum/config")) (include "setstone.sharedChecksum" .)) }}
{{- $settings = $shared.data }}
{{- $_ := set $annotations "setstone/expected" (include "setstone.expected" .) }}
{{- else }}
{{- $_ := set $annotations "checksum/config" $checksum }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "setstone.metadata" (dict "context" . "annotations" $annotations) | nindent 2 }}
data:
  {{- toYaml $settings | nindent 2 }}
