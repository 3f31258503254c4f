# The base with TLS for clients and between the pods. It needs two Secrets with the keys tls.crt, tls.key and
# ca.crt:
#
# - setstone-client-tls: certificate for the names that clients use (setstone, setstone.NAMESPACE.svc,
#   localhost and 127.0.0.1 for `kubectl exec`) and for those of the pods. ca.crt holds the CAs of the
#   clients' certificates.
# - setstone-peer-tls: certificate for the names of the pods, *.setstone-peers.NAMESPACE.svc.CLUSTER-DOMAIN.
#   ca.crt holds only the CA of the pods.
#
# Pods use new certificates without a restart when the Secrets change. The admin port, which the probes use,
# stays plain HTTP.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - path: config.yaml
  # kubectl 1.29 reads only one patch from a file.
  - path: client-service.yaml
  - path: peer-service.yaml
  - path: stateful-set.yaml
  # Clients must show a certificate, so one rule admits every source to the client port and the admin port.
  - target: {kind: NetworkPolicy}
    patch: |-
      - {op: remove, path: /spec/ingress/2}
      - {op: replace, path: /spec/ingress/1, value: {ports: [{port: client}, {port: admin}]}}
configurations:
  - names.yaml
# To let cert-manager create and renew the Secrets:
# components:
#   - ../../components/cert-manager
