# Where kustomize must also change a name when an overlay sets `namePrefix` or `nameSuffix`. The label
# `app.kubernetes.io/name` has the StatefulSet's name, so that the selectors of two installations in one
# namespace differ.
nameReference:
  - kind: StatefulSet
    fieldSpecs:
      - path: rules/resourceNames
        kind: Role
      - path: metadata/labels/app.kubernetes.io\/name
      - path: spec/selector/app.kubernetes.io\/name
        kind: Service
      - path: spec/selector/matchLabels/app.kubernetes.io\/name
      - path: spec/podSelector/matchLabels/app.kubernetes.io\/name
        kind: NetworkPolicy
      - path: spec/ingress/from/podSelector/matchLabels/app.kubernetes.io\/name
        kind: NetworkPolicy
      - path: spec/template/metadata/labels/app.kubernetes.io\/name
        kind: StatefulSet
      - path: spec/template/spec/topologySpreadConstraints/labelSelector/matchLabels/app.kubernetes.io\/name
        kind: StatefulSet
      - path: spec/template/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution/labelSelector/matchLabels/app.kubernetes.io\/name
        kind: StatefulSet
      - path: spec/template/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/podAffinityTerm/labelSelector/matchLabels/app.kubernetes.io\/name
        kind: StatefulSet
  - kind: Service
    fieldSpecs:
      - path: data/SETSTONE_SERVICE_NAME
        kind: ConfigMap
