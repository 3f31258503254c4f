{{- /*
Helm knows the kinds of an API only if it talks to a cluster. So `helm template` leaves this pod out: `kubectl apply` would
run it at once, and fail to change it later.
*/}}
{{- if .Capabilities.APIVersions.Has "apps/v1/StatefulSet" }}
{{- $args := list "status" "--check" }}
{{- with include "setstone.acceptedProblems" . | fromJsonArray }}
{{- $args = append $args (printf "--accept=%s" (join "," .)) }}
{{- end }}
{{- $pod := include "setstone.clientPod" (dict "context" . "name" "test" "args" $args) | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
# `helm test` fails if the Service does not answer, or if a problem needs a person.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "setstone.fullname" . }}-test
  namespace: {{ include "setstone.namespace" . | quote }}
  labels:
    {{- toYaml $pod.metadata.labels | nindent 4 }}
  annotations:
    {{- merge $hook ($pod.metadata.annotations | default dict) | toYaml | nindent 4 }}
spec:
  activeDeadlineSeconds: 300
  {{- toYaml $pod.spec | nindent 2 }}
{{- end }}
