# One node of a cluster. Copy to /var/lib/stockade/node/node.yaml, where the systemd unit expects it.
# The node renews its certificates and updates its auth file, so the user stockade must own them
# and their directories.
# `stockade init` and `stockade join` write such a file; `stockade check --config FILE` reads it
# without starting anything. Unknown keys are errors. Relative paths are relative to this file.
# Lines that begin with "# " and a key show a default. All keys: docs/reference/configuration.md.

node:
  # The name is permanent and must match the node's certificate.
  name: n1
  # Keep the name "data": commands find this node with `--data /var/lib/stockade/node`.
  data: data
  # log:
  #   level: info
  #   format: auto

http:
  # The address for clients. The default is loopback only.
  listen: 0.0.0.0:4001
  advertise: n1.db.example:4001
  certificate: certs/https.crt
  key: certs/https.key
  # Accept client certificates from this CA, in addition to passwords.
  clientCa: certs/client-ca.crt
  # allowOrigins: ''
  # allowHosts: ''
  # proxyProtocolFrom: ''

peer:
  # The address for other nodes. Mutual TLS is always required.
  listen: 0.0.0.0:4002
  advertise: n1.db.example:4002
  certificate: certs/node.crt
  key: certs/node.key
  ca: certs/peer-ca.crt

auth:
  file: auth.json

cluster:
  # Use the same list on every node. The cluster forms when all three are connected.
  join: n1.db.example:4002,n2.db.example:4002,n3.db.example:4002
  bootstrapExpect: 3

# db:
#   statementDeadlineMs: 30000
#   maxRows: 1000000
#   maxBytes: 268435456

audit:
  # The record of logins, denials and administration.
  file: data/audit/audit.log
  onFailure: refuse
