# Lets the leader compact the oldest history as the store nears its quota, and disarm the quota's NOSPACE alarm when
# there is room again (docs/operating.md). Running pods read it after `kubectl rollout restart statefulset setstone`.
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
