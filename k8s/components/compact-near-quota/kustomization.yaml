# The base has this setting too, so a new overlay does not need this component. Overlays that name it keep working.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: ConfigMap
      name: setstone
    patch: |-
      - op: add
        path: /data/SETSTONE_COMPACT_NEAR_QUOTA
        value: "true"
