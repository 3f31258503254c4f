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
configMapGenerator:
  - name: setstone
    envs: [settings.env]
    options:
      # Kustomize would also append the digest to `setstone` in a Role, where that is the StatefulSet's name.
      disableNameSuffixHash: true
      # With the component settings-per-revision, pods of an earlier revision still read their ConfigMap.
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false
        kustomize.toolkit.fluxcd.io/prune: disabled
labels:
  - pairs:
      app.kubernetes.io/name: setstone
configurations:
  - names.yaml
# Gives the StatefulSet the alias `setstone-stateful-set`, which kustomize replaces with the final name. A Role needs it
# with the component settings-per-revision.
patches:
  - target: {kind: StatefulSet}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "setstone-stateful-set"}]'
  - target: {kind: StatefulSet}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "setstone"}]'
  - target: {kind: Role}
    patch: '[{"op": "replace", "path": "/rules/0/resourceNames/0", "value": "setstone-stateful-set"}]'
