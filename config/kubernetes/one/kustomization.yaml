# A single node: durable, but unavailable during restarts.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
replicas:
  - name: stockade
    count: 1
