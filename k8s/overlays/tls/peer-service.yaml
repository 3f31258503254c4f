# By the port's name alone, Istio would expect gRPC without TLS.
apiVersion: v1
kind: Service
metadata:
  name: setstone-peers
spec:
  ports:
    - port: 2380
      appProtocol: tls
