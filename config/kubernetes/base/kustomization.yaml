# A cluster of voters.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: stockade
resources:
  - services.yaml
  - protection.yaml
  - ../nodes
