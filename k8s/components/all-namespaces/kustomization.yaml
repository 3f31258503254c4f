# Admits every source to the client port, and not only the pods of the store's namespace. Without users or client
# certificates, all of them can read and change everything.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      kind: NetworkPolicy
      name: setstone
    patch: |-
      - op: replace
        path: /spec/ingress/1
        value: {ports: [{port: client}, {port: admin}]}
