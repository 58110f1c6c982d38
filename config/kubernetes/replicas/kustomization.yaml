# Two read replicas, with the same pod template as the voters.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: stockade
resources:
  - ../nodes
nameSuffix: -replica
replicas:
  - name: stockade
    count: 2
patches:
  - target: { kind: StatefulSet }
    patch: |-
      - { op: replace, path: /spec/selector/matchLabels/app.kubernetes.io~1component, value: replica }
      - { op: replace, path: /spec/template/metadata/labels/app.kubernetes.io~1component, value: replica }
