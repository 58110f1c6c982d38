# Mounts the certificates and users. See docs/guides/kubernetes.md for how to create the Secrets.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: { name: CLUSTER_SIZE, value: "3" }
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: { name: secrets, mountPath: /secrets, readOnly: true }
- op: add
  path: /spec/template/spec/volumes/-
  value:
    name: secrets
    projected:
      defaultMode: 288 # 0440
      sources:
        - secret: { name: stockade-auth }
        - secret: { name: stockade-peer-ca }
        - secret:
            name: stockade-https
            items:
              - { key: tls.crt, path: https.crt }
              - { key: tls.key, path: https.key }
# Pods share a template, so the volume lists all peer Secrets, and each pod mounts only its own files.
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: { name: peer, mountPath: /peer/tls.crt, subPathExpr: $(POD_NAME).crt, readOnly: true }
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: { name: peer, mountPath: /peer/tls.key, subPathExpr: $(POD_NAME).key, readOnly: true }
- op: add
  path: /spec/template/spec/volumes/-
  value:
    name: peer
    projected:
      defaultMode: 288 # 0440
      sources:
        - secret:
            name: stockade-0-peer
            items:
              - { key: tls.crt, path: stockade-0.crt }
              - { key: tls.key, path: stockade-0.key }
        - secret:
            name: stockade-1-peer
            items:
              - { key: tls.crt, path: stockade-1.crt }
              - { key: tls.key, path: stockade-1.key }
        - secret:
            name: stockade-2-peer
            items:
              - { key: tls.crt, path: stockade-2.crt }
              - { key: tls.key, path: stockade-2.key }
