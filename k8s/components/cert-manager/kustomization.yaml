# Lets cert-manager (https://cert-manager.io) create and renew the Secrets of the overlay `tls`. Each has its
# own CA, so a client's certificate never opens a peer port.
#
# Replace `default` in the names with your namespace, and cluster.local with your cluster domain. If your
# overlay sets `namePrefix` or `nameSuffix`, change the names of the Services in `dnsNames` accordingly. To add a
# client, create another Certificate with the Issuer setstone-client-ca. Its common name is the user if
# SETSTONE_CLIENT_CERT_AUTH is "true".
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - authorities.yaml
  - certificates.yaml
configurations:
  - names.yaml
