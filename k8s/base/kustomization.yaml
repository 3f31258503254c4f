# Three pods with a volume each, which start one after another. Install it with `kubectl apply -k`, or use one
# of the overlays.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - service-account.yaml
  - services.yaml
  - stateful-set.yaml
  - disruption-budget.yaml
  - network-policy.yaml
# Kustomize appends a digest of the settings to the name, so each revision of the pods keeps its own.
configMapGenerator:
  - name: setstone
    envs: [settings.env]
    options:
      # Pods of an earlier revision read their ConfigMap whenever they restart.
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false
        kustomize.toolkit.fluxcd.io/prune: disabled
labels:
  - pairs:
      app.kubernetes.io/name: setstone
configurations:
  - names.yaml
# In a Role, kustomize takes `setstone` for the ConfigMap's name, whatever the resource, and appends the digest. So the
# Role uses a name that only the StatefulSet has had, which kustomize replaces with the final one.
patches:
  - target: {kind: StatefulSet}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "setstone-stateful-set"}]'
  - target: {kind: StatefulSet}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "setstone"}]'
  - target: {kind: Role}
    patch: '[{"op": "replace", "path": "/rules/0/resourceNames/0", "value": "setstone-stateful-set"}]'
