# Three voters, which tolerate the loss of one. They form a cluster from the Secrets in secrets.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: secrets.yaml
    target: { kind: StatefulSet }
