# Appends a digest of the settings to the ConfigMap's name. A change of settings then starts a rollout, and pods of
# an earlier revision keep theirs.
#
# In a Role of your own, name the StatefulSet `setstone-stateful-set`: kustomize would append the digest to `setstone`.
# Do not use `kubectl apply --prune`, which deletes the ConfigMap of the running pods.
# If you remove this component and do use it, first protect that ConfigMap:
#     kubectl annotate configmap NAME-DIGEST kubectl.kubernetes.io/last-applied-configuration-
# Delete an old ConfigMap once `kubectl get controllerrevisions -o yaml` no longer mentions it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # A generator that merges can only switch the digest off, so this sets kustomize's own marker.
  - target:
      kind: ConfigMap
      name: setstone
    patch: |-
      - op: add
        path: /metadata/annotations/internal.config.kubernetes.io~1needsHashSuffix
        value: enabled
