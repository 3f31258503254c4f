# By the port's name alone, Istio would expect gRPC without TLS.
apiVersion: v1
kind: Service
metadata:
  name: setstone
spec:
  ports:
    - port: 2379
      appProtocol: tls
