# Admits only the pods themselves to the peer port. If your network plugin enforces no policies, or you remove this
# policy or open that port, set SETSTONE_PEER_NETWORK_PROTECTED to false.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: setstone
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: setstone
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: peer
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: setstone
    # Authentication is off, so clients must be in this namespace. The component all-namespaces admits every source.
    - ports:
        - port: client
      from:
        - podSelector: {}
    # Probes and metrics, which hold no secrets.
    - ports:
        - port: admin
