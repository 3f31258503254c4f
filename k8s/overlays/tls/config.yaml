apiVersion: v1
kind: ConfigMap
metadata:
  name: setstone
data:
  SETSTONE_CERT_FILE: /tls/client/tls.crt
  SETSTONE_KEY_FILE: /tls/client/tls.key
  # Clients must also show a certificate. Without this line they need none, in any namespace.
  SETSTONE_TRUSTED_CA_FILE: /tls/client/ca.crt
  SETSTONE_PEER_CERT_FILE: /tls/peer/tls.crt
  SETSTONE_PEER_KEY_FILE: /tls/peer/tls.key
  SETSTONE_PEER_TRUSTED_CA_FILE: /tls/peer/ca.crt
  # For commands in the pod, such as `kubectl exec setstone-0 -- setstone events`.
  SETSTONE_CACERT: /tls/client/ca.crt
  SETSTONE_CERT: /tls/client/tls.crt
  SETSTONE_KEY: /tls/client/tls.key
