# The pods and their start script, shared by `base` and `replicas`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: stockade
resources:
  - nodes.yaml
configMapGenerator:
  - name: stockade-start
    files:
      - start.sh
