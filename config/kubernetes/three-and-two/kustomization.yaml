# Three voters and two read replicas. Admit the replicas with `stockade admit ... --read-replica`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - ../replicas
