// The import rules that layers.test.ts enforces: the order of layers, and where each external
// module may be used. A layer is a directory or root file of src, or certs-tool.

/** Files of src that every layer may import. */
export const commonFiles: readonly string[] = ['invariant', 'errors', 'limits', 'version'];

/** Directories without effects: no clock, disk, network, randomness, process. */
export const pureLayers: readonly string[] = [
  'text',
  'identity',
  'json',
  'raft',
  'protocol',
  'sql',
];

/** From the lowest layer to the highest. A layer imports only those listed before it. */
export const layers: readonly string[] = [
  ...commonFiles,
  'text',
  'identity',
  'json',
  'raft',
  'io',
  'sql',
  'console',
  'protocol',
  'confinement',
  'ipc',
  'configured-files',
  'telemetry',
  'log',
  'tls',
  'auth',
  'audit',
  'db/extensions',
  'db/sqlite',
  'db/storage',
  'db/determinism',
  'db/authorizer',
  'db/changes',
  'db/snapshot',
  'db/reader',
  'db/backup',
  'db/load',
  'db/writer',
  'transport',
  'config',
  'data-directory',
  'workers',
  'replication',
  'transactions',
  'cluster',
  'snapshot',
  'consistency',
  'cdc',
  'backup',
  'http',
  'server',
  'command-line',
  'certs-tool',
  'cli',
];

/** Lower layers that a layer must not import either, by prefix. */
export const forbiddenImports: Readonly<Record<string, readonly string[]>> = {
  io: ['raft'],
  console: ['raft', 'io'],
  http: ['db', 'raft', 'log', 'transport', 'workers'],
  cli: ['db/writer', 'db/reader'],
};

/** An external module and the directories or files that may import it. */
export interface ModuleRule {
  readonly module: string;
  readonly only: readonly string[];
}

/** All directories that may have side effects. */
const impureLayers = layers
  .filter((layer) => !pureLayers.includes(layer))
  .map((layer) => `${layer}/`);

/** HTTP servers and clients. */
const httpUsers = ['auth/jwt/', 'http/', 'cli/', 'cluster/', 'backup/store/'];

/**
 * All permitted external modules. A name that ends in `/` matches a whole scope.
 */
export const moduleRules: readonly ModuleRule[] = [
  { module: 'better-sqlite3', only: ['db/'] },
  { module: 'node:sqlite', only: ['db/'] },
  { module: 'sqlite-vec', only: ['db/extensions/'] },
  { module: 're2js', only: ['db/extensions/'] },
  { module: 'fastify', only: ['http/'] },
  { module: '@fastify/', only: ['http/'] },
  { module: 'node-forge', only: ['tls/build-certificate.ts', 'certs-tool/'] },
  {
    module: 'node:timers/promises',
    only: [
      'cluster/renewal/',
      'http/',
      'server/',
      'certs-tool/',
      'telemetry/log-sink.ts',
      'backup/store/patient-store.ts',
    ],
  },
  { module: 'age-encryption', only: ['backup/encryption.ts'] },
  { module: 'bcryptjs', only: ['auth/'] },
  { module: 'jose', only: ['auth/jwt/'] },
  { module: 'jose/', only: ['auth/jwt/'] },
  { module: 'lru-cache', only: impureLayers },
  { module: 'ajv', only: ['json/', 'http/'] },
  { module: 'typebox', only: ['json/', 'protocol/', ...impureLayers] },
  { module: '@commander-js/', only: ['command-line/', 'cli/', 'certs-tool/'] },
  { module: 'fast-json-stringify', only: ['http/'] },
  { module: 'koffi', only: ['io/system-call.ts'] },
  { module: 'string-width', only: ['cli/shell/'] },
  { module: 'csv-parse', only: ['cli/shell/'] },
  { module: 'pino', only: ['telemetry/'] },
  { module: 'msgpackr/pack', only: ['ipc/message-codec.ts'] },
  { module: 'protobufjs/light.js', only: ['protocol/protobuf.ts'] },
  { module: '@aws-sdk/', only: ['backup/store/s3-store.ts'] },
  { module: 'ipaddr.js', only: ['io/addresses.ts'] },
  { module: 'js-yaml', only: ['io/yaml-text.ts'] },
  // The browser's packages.
  ...['preact', 'preact/', '@preact/', '@codemirror/', '@lezer/', 'uplot'].map((module) => ({
    module,
    only: ['console/'],
  })),
  // The disk. certs-tool reads only standard input itself.
  {
    module: 'node:fs',
    only: [
      'io/',
      'confinement/',
      'configured-files/file-copies.ts',
      'telemetry/log-sink.ts',
      'db/writer/marker.ts',
      'certs-tool/commands/options.ts',
    ],
  },
  { module: 'node:fs/promises', only: ['io/', 'configured-files/file-copies.ts'] },
  // The network. TLS policy lives in tls; cli is an ordinary HTTPS client.
  { module: 'node:tls', only: ['tls/', 'auth/jwt/', 'transport/', 'cluster/', 'http/', 'cli/'] },
  {
    module: 'node:net',
    only: [
      'io/host-port.ts',
      'transport/',
      'cluster/',
      'http/',
      'ipc/',
      'cli/',
      'certs-tool/',
      'config/',
      'server/',
      'tls/',
    ],
  },
  { module: 'node:https', only: [...httpUsers, 'cdc/webhook-client.ts'] },
  { module: 'node:http', only: [...httpUsers, 'cdc/webhook-client.ts'] },
  { module: '#io/plain-http.ts', only: [...httpUsers, 'cdc/webhook-client.ts'] },
  { module: 'node:dns', only: ['io/name-lookup.ts', 'cluster/discovery/dns-thread.ts'] },
  // Processes and threads. `stockade up` supervises whole nodes, so cli starts processes too.
  {
    module: 'node:child_process',
    only: ['ipc/', 'cli/', 'confinement/support.ts', 'telemetry/log-sink.ts'],
  },
  {
    module: 'node:worker_threads',
    only: ['io/start-thread.ts', 'log/', 'auth/', 'audit/', 'ipc/', 'workers/'],
  },
  // The compile cache, and packages that are loaded on their first use.
  {
    module: 'node:module',
    only: ['io/code-cache.ts', 'io/system-call.ts', 'db/extensions/regexp.ts'],
  },
  // Standard streams, exit status, signals; the environment has a test of its own.
  { module: 'node:process', only: ['cli/', 'certs-tool/'] },
  { module: 'node:tty', only: ['cli/'] },
  { module: 'node:os', only: ['io/', 'cli/', 'server/'] },
  { module: 'node:v8', only: ['io/', 'workers/reader/authorization-json.ts'] },
  { module: 'node:vm', only: ['io/garbage-collector.ts'] },
  { module: 'node:readline', only: ['cli/', 'certs-tool/'] },
  { module: 'node:readline/promises', only: ['cli/', 'certs-tool/'] },
  { module: 'node:crypto', only: impureLayers },
  { module: 'node:zlib', only: ['log/', 'db/', 'transport/', 'cluster/', 'http/', 'backup/'] },
  { module: 'node:stream/consumers', only: impureLayers },
  // Modules without side effects.
  { module: 'node:buffer', only: impureLayers },
  { module: 'node:events', only: impureLayers },
  { module: 'node:path', only: impureLayers },
  { module: 'node:stream', only: impureLayers },
  { module: 'node:stream/promises', only: impureLayers },
  { module: 'node:url', only: impureLayers },
  { module: 'node:util', only: impureLayers },
];
