apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: setstone
spec:
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
        - port: 2379
        - port: 2380
      to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: setstone
    # DNS, which may run on the node. OpenShift's DNS pods listen on 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    # The API server, which no selector can name. Use `to` to restrict this rule to its addresses.
    - ports:
        - port: 443
        - port: 6443
        - port: 8443
