# For a namespace that denies egress by default: lets the pods reach each other, DNS and the API server. Add a policy
# of your own for anything else, such as the object store of the backups.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: network-policy.yaml
configurations:
  - names.yaml
