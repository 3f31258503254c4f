# A prefix or suffix also applies to the selector of the egress rule.
nameReference:
  - kind: StatefulSet
    fieldSpecs:
      - path: spec/egress/to/podSelector/matchLabels/app.kubernetes.io\/name
        kind: NetworkPolicy
