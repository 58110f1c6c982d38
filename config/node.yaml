# One node of a cluster. Copy to /etc/stockade/node.yaml, owner root, group stockade, mode 0640.
# `stockade init` and `stockade join` write such a file; `stockade check --config FILE` reads it
# without starting anything. Unknown keys are errors. Relative paths are relative to this file.
# Lines that begin with "# " and a key show a default. All keys: docs/CONFIGURATION.md.

node:
  # Identity: it never changes, and the node's certificate carries it.
  name: n1
  data: /var/lib/stockade
  # log:
  #   level: info
  #   format: auto

http:
  # What clients connect to. The default listens on loopback only.
  listen: 0.0.0.0:4001
  advertise: n1.db.example:4001
  certificate: /etc/stockade/tls/https.crt
  key: /etc/stockade/tls/https.key
  # Client certificates as an identity beside passwords.
  clientCa: /etc/stockade/tls/client-ca.crt
  # allowOrigins: ''
  # allowHosts: ''
  # proxyProtocolFrom: ''

peer:
  # What the other nodes connect to: mutual TLS, always.
  listen: 0.0.0.0:4002
  advertise: n1.db.example:4002
  certificate: /etc/stockade/tls/node.crt
  key: /etc/stockade/tls/node.key
  ca: /etc/stockade/tls/peer-ca.crt

auth:
  file: /etc/stockade/auth.json

cluster:
  # The same list on every node; the cluster forms when three have met.
  join: n1.db.example:4002,n2.db.example:4002,n3.db.example:4002
  bootstrapExpect: 3

# db:
#   Replicated: a node that differs from its cluster does not start.
#   foreignKeys: false
#   statementDeadlineMs: 30000
#   maxRows: 1000000
#   maxBytes: 16777216

audit:
  # Without this file nothing is administered and nobody logs in.
  file: /var/lib/stockade/audit.log
  onFailure: refuse
