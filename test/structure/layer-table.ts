// The import rules that layers.test.ts enforces: the order of the parts, that of the layers in each
// part, and where each external module may be used. src/README.md says what the parts are for.

/**
 * The directories of src, and certs-tool, from the lowest to the highest. Each has its layers in
 * the same order. A layer is a subdirectory, and `.` stands for the rest of the part.
 */
export const parts: Readonly<Record<string, readonly string[]>> = {
  base: [
    '.',
    'text',
    'identity',
    'json',
    'io',
    'confinement',
    'ipc',
    'configured-files',
    'telemetry',
    'command-line',
  ],
  raft: ['.'],
  protocol: ['.'],
  db: [
    'sql',
    'extensions',
    'sqlite',
    'storage',
    'determinism',
    'authorizer',
    'changes',
    'snapshot',
    'reader',
    'backup',
    'load',
    'writer',
    'workers',
  ],
  security: ['tls', 'auth', 'audit'],
  config: ['.', 'data-directory'],
  replication: ['raft-log', 'transport', '.', 'transactions'],
  cluster: ['.', 'snapshot', 'consistency', 'cdc'],
  backup: ['.'],
  console: ['.'],
  service: ['.'],
  http: ['.'],
  server: ['.'],
  'certs-tool': ['.'],
  cli: ['.'],
};

/** From the lowest layer to the highest. A layer imports only those listed before it. */
export const layers: readonly string[] = Object.entries(parts).flatMap(([part, names]) =>
  names.map((name) => (name === '.' ? part : `${part}/${name}`)),
);

/** Layers without effects: no clock, disk, network, randomness, process. */
export const pureLayers: readonly string[] = [
  'base',
  'base/text',
  'base/identity',
  'base/json',
  'raft',
  'protocol',
  'db/sql',
];

/** Layers that only some of the higher ones may import. */
export const allowedImporters: Readonly<Record<string, readonly string[]>> = {
  'base/command-line': ['certs-tool', 'cli'],
};

const layersWithEffects = layers.filter((layer) => !pureLayers.includes(layer));
const browserLayers = ['base', 'base/text', 'base/identity', 'base/json', 'db/sql'];
/** What an API server reaches only through other processes. */
const nodeInternals = [
  ...layers.filter((layer) => layer.startsWith('db/') && layer !== 'db/sql'),
  'raft',
  'replication/raft-log',
  'replication/transport',
];

/** Lower layers that a layer must not import either. */
export const forbiddenImports: Readonly<Record<string, readonly string[]>> = {
  raft: layersWithEffects,
  // Its callers pass it effects, whose types are in base/io.
  protocol: layersWithEffects.filter((layer) => layer !== 'base/io'),
  'db/sql': layers.filter((layer) => !browserLayers.includes(layer)),
  console: layers.filter((layer) => !browserLayers.includes(layer)),
  service: nodeInternals,
  http: nodeInternals,
  cli: ['db/writer', 'db/reader'],
};

/**
 * An external module and the directories or files that may import it. A directory does not include
 * the other layers inside it.
 */
export interface ModuleRule {
  readonly module: string;
  readonly only: readonly string[];
}

/** All directories that may have side effects. */
const impureLayers = layersWithEffects.map((layer) => `${layer}/`);

/** The directories that open databases. */
const sqliteLayers = impureLayers.filter((layer) => /^db\/(?!workers)/.test(layer));

/** HTTP servers and clients. */
const httpUsers = ['base/io/http-request.ts', 'http/', 'cli/', 'cluster/', 'backup/store/'];

/**
 * All permitted external modules. A name that ends in `/` matches a whole scope.
 */
export const moduleRules: readonly ModuleRule[] = [
  { module: 'better-sqlite3', only: sqliteLayers },
  { module: 'node:sqlite', only: sqliteLayers },
  { module: 'sqlite-vec', only: ['db/extensions/'] },
  { module: 're2js', only: ['db/extensions/'] },
  { module: 'fastify', only: ['http/'] },
  { module: '@fastify/', only: ['http/'] },
  { module: 'node-forge', only: ['security/tls/build-certificate.ts', 'certs-tool/'] },
  {
    module: 'node:timers/promises',
    only: [
      'cluster/renewal/',
      'service/',
      'http/',
      'server/',
      'certs-tool/',
      'base/telemetry/log-sink.ts',
      'backup/store/patient-store.ts',
      'backup/store/s3-store.ts',
      'cli/shell/import-batches.ts',
    ],
  },
  { module: 'age-encryption', only: ['backup/encryption.ts'] },
  { module: 'bcryptjs', only: ['security/auth/'] },
  { module: 'jose', only: ['security/auth/jwt/'] },
  { module: 'jose/', only: ['security/auth/jwt/'] },
  { module: 'lru-cache', only: impureLayers },
  { module: 'ajv', only: ['base/json/', 'http/'] },
  { module: 'typebox', only: ['base/json/', 'protocol/', ...impureLayers] },
  { module: '@commander-js/', only: ['base/command-line/', 'cli/', 'certs-tool/'] },
  { module: 'fast-json-stringify', only: ['http/'] },
  { module: 'koffi', only: ['base/io/system-call.ts'] },
  { module: 'string-width', only: ['cli/shell/'] },
  { module: 'csv-parse', only: ['cli/shell/'] },
  { module: '@exodus/bytes/encoding-lite.js', only: ['base/text/decode.ts'] },
  { module: 'jsonc-parser', only: ['base/json/strict-json.ts'] },
  { module: 'fastest-levenshtein', only: ['config/', 'cli/', 'http/query-parameters.ts'] },
  { module: 'pino', only: ['base/telemetry/'] },
  { module: 'msgpackr/pack', only: ['base/ipc/message-codec.ts'] },
  { module: 'protobufjs/light.js', only: ['protocol/protobuf.ts'] },
  { module: '@aws-sdk/', only: ['backup/store/s3-store.ts', 'backup/store/s3-errors.ts'] },
  { module: 'ipaddr.js', only: ['base/io/addresses.ts'] },
  { module: 'js-yaml', only: ['base/io/yaml-text.ts'] },
  // The browser's packages.
  ...['preact', 'preact/', '@preact/', '@codemirror/', '@lezer/', 'uplot'].map((module) => ({
    module,
    only: ['console/'],
  })),
  // The disk. certs-tool reads only standard input itself.
  {
    module: 'node:fs',
    only: [
      'base/io/',
      'base/confinement/',
      'base/configured-files/file-copies.ts',
      'base/telemetry/log-sink.ts',
      'db/writer/marker.ts',
      'certs-tool/commands/options.ts',
    ],
  },
  { module: 'node:fs/promises', only: ['base/io/', 'base/configured-files/file-copies.ts'] },
  // The network. TLS policy lives in tls; cli is an ordinary HTTPS client.
  {
    module: 'node:tls',
    only: [
      'security/tls/',
      'security/auth/jwt/',
      'replication/transport/',
      'cluster/',
      'http/',
      'cli/',
    ],
  },
  {
    module: 'node:net',
    only: [
      'base/io/host-port.ts',
      'replication/transport/',
      'cluster/',
      'http/',
      'base/ipc/',
      'cli/',
      'certs-tool/',
      'config/',
      'server/',
      'security/tls/',
    ],
  },
  { module: 'node:https', only: [...httpUsers, 'cluster/cdc/webhook-client.ts'] },
  { module: 'node:http', only: [...httpUsers, 'cluster/cdc/webhook-client.ts'] },
  { module: '#base/io/plain-http.ts', only: [...httpUsers, 'cluster/cdc/webhook-client.ts'] },
  { module: 'node:dns', only: ['base/io/name-lookup.ts', 'cluster/discovery/dns-thread.ts'] },
  // Processes and threads. `stockade up` supervises whole nodes, so cli starts processes too.
  {
    module: 'node:child_process',
    only: ['base/ipc/', 'cli/', 'base/confinement/support.ts', 'base/telemetry/log-sink.ts'],
  },
  {
    module: 'node:worker_threads',
    only: [
      'base/io/start-thread.ts',
      'replication/raft-log/',
      'security/auth/',
      'security/audit/',
      'base/ipc/',
      'db/workers/',
    ],
  },
  // The compile cache, and packages that are loaded on their first use.
  {
    module: 'node:module',
    only: [
      'base/io/code-cache.ts',
      'base/io/system-call.ts',
      'db/extensions/binding.ts',
      'db/extensions/regexp.ts',
    ],
  },
  // Standard streams, exit status, signals; the environment has a test of its own.
  { module: 'node:process', only: ['cli/', 'certs-tool/'] },
  { module: 'node:tty', only: ['cli/'] },
  { module: 'node:os', only: ['base/io/', 'cli/', 'server/'] },
  { module: 'node:v8', only: ['base/io/', 'db/workers/reader/authorization-json.ts'] },
  { module: 'node:vm', only: ['base/io/garbage-collector.ts'] },
  { module: 'node:readline', only: ['cli/', 'certs-tool/'] },
  { module: 'node:readline/promises', only: ['cli/', 'certs-tool/'] },
  { module: 'node:crypto', only: impureLayers },
  {
    module: 'node:zlib',
    only: [
      'replication/raft-log/',
      ...sqliteLayers,
      'replication/transport/',
      'cluster/',
      'http/',
      'backup/',
    ],
  },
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
