// Where the chart's StatefulSets mount their volumes, and the files in them.

export const paths = {
  release: '/etc/stockade/release/release.json',
  auth: '/etc/stockade/auth/auth.json',
  /** The keys of all pods of a role. Only the sidecar has this volume. */
  secrets: '/etc/stockade/secrets',
  /** This pod's keys and certificates, beside `config` as in a directory of `stockade init`. */
  certs: '/run/stockade/certs',
  config: '/run/stockade/node.yaml',
  nodePid: '/run/stockade/node.pid',
  /** Holds the ID of the process that keeps the node stopped. */
  offline: '/run/stockade/offline',
  data: '/data/node/data',
} as const;

/** The settings for the files of the peer port. */
export const peerPaths = {
  certificate: `${paths.certs}/peer.crt`,
  key: `${paths.certs}/peer.key`,
  ca: `${paths.certs}/peer-ca.crt`,
};
