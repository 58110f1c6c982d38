// The table of settings. Configuration keys, flags, environment variables, the help text and
// docs/reference/configuration.md are all derived from it.

import { userFields } from '#identity/certificate-uri.ts';
import {
  bodyBytesMax as defaultBodyBytesMax,
  statementDeadlineMs as defaultStatementDeadlineMs,
  readerResidentBytesMax,
  readerTempBytesMax,
  resultBytesMax,
  rowsMax,
  transactionTotalMs,
} from '#limits.ts';
import { cdcSettings } from './cdc-config.ts';
import { queueDefaults } from './queue-config.ts';
import type { Setting } from './setting.ts';

const integer = (
  key: string,
  defaultValue: number,
  min: number,
  max: number,
  description: string,
): Setting => ({
  key,
  kind: 'integer',
  defaultValue: String(defaultValue),
  min,
  max,
  description,
});

const path = (key: string, description: string, defaultValue?: string): Setting => ({
  key,
  kind: 'path',
  defaultValue,
  description,
});

/** A string setting that defaults to empty. */
const text = (key: string, description: string): Setting => ({
  key,
  kind: 'text',
  defaultValue: '',
  description,
});

const flag = (key: string, defaultValue: boolean, description: string): Setting => ({
  key,
  kind: 'flag',
  defaultValue: String(defaultValue),
  description,
});

/** A shorter time would remove nodes that are only restarting. */
const reapMsMin = 5000;
const yearMs = 365 * 24 * 3_600_000;

const reapSetting = (key: string, subject: string, limit: string): Setting => ({
  key,
  kind: 'duration',
  defaultValue: 'off',
  min: reapMsMin,
  max: yearMs,
  description: `${subject} that is unreachable for this long (for example 30m or 24h) is removed permanently${limit}. \`off\` disables removal.`,
});

const maintenanceSetting = (key: string, operation: string): Setting => ({
  key,
  kind: 'duration',
  defaultValue: 'off',
  min: 1000,
  max: yearMs,
  description: `Interval between runs of ${operation}. Runs on all nodes, for databases of up to 256 MiB. \`off\` disables it.`,
});

/** All settings, in the order in which the documentation shows them. */
export const settings: readonly Setting[] = [
  {
    key: 'node.name',
    kind: 'text',
    defaultValue: undefined,
    description: 'The name of this node; it is in its certificate and never changes.',
  },
  path('node.data', 'The data directory (mode 0700).'),
  {
    key: 'node.log.level',
    kind: 'choice',
    defaultValue: 'info',
    choices: ['debug', 'info', 'warn', 'error'],
    description: 'Minimum level of log messages.',
  },
  {
    key: 'node.log.format',
    kind: 'choice',
    defaultValue: 'auto',
    choices: ['auto', 'pretty', 'json'],
    description: '`auto` is pretty on a terminal, else JSON lines.',
  },
  integer(
    'node.drainMs',
    5000,
    0,
    600_000,
    'How long running requests may take to finish after SIGTERM.',
  ),
  {
    key: 'http.listen',
    kind: 'address',
    defaultValue: '127.0.0.1:4001',
    description: 'Where the HTTPS API listens.',
  },
  {
    key: 'http.advertise',
    kind: 'address',
    defaultValue: '',
    description: 'API address advertised to clients and other nodes. Defaults to http.listen.',
  },
  path('http.certificate', 'Certificate (PEM, with chain) of the HTTPS API.'),
  path('http.key', 'Key of the HTTPS API (mode 0600).'),
  path('http.clientCa', 'CA for client certificates. If empty, none are requested.', ''),
  flag('http.verifyClient', false, 'Refuse connections without a certificate from http.clientCa.'),
  {
    key: 'http.certificateUser',
    kind: 'choice',
    defaultValue: 'off',
    choices: ['off', ...userFields],
    description:
      'Log a client in as the common name, first DNS name or first email address of its certificate.',
  },
  integer(
    'http.limits.bodyBytes',
    defaultBodyBytesMax,
    1024,
    1024 * 1024 * 1024,
    'Largest request body. Raising it also allows more statements.',
  ),
  text('http.allowOrigins', 'Comma-separated origins whose web pages may use the API (CORS).'),
  text(
    'http.allowHosts',
    'Comma-separated Host header values to accept besides the names in the certificate.',
  ),
  text(
    'http.proxyProtocolFrom',
    'Comma-separated addresses or CIDR ranges of proxies. They must send a PROXY protocol header (v1 or v2), and the client address in it is trusted.',
  ),
  {
    key: 'peer.listen',
    kind: 'address',
    defaultValue: '127.0.0.1:4002',
    description: 'Where other nodes connect (mutual TLS 1.3 only).',
  },
  {
    key: 'peer.advertise',
    kind: 'address',
    defaultValue: '',
    description: 'Peer address advertised to other nodes. Defaults to peer.listen.',
  },
  path('peer.certificate', 'Certificate (PEM) of this node, issued by the peer CA.'),
  path('peer.key', 'Key of that certificate (mode 0600).'),
  path('peer.ca', 'The CA (PEM) that issues the node certificates of this cluster.'),
  {
    key: 'join.listen',
    kind: 'address',
    defaultValue: '',
    description:
      'Listen address for joining nodes, open only during a grant. Defaults to the port after peer.listen.',
  },
  {
    key: 'join.advertise',
    kind: 'address',
    defaultValue: '',
    description:
      'Join address written into tokens. Defaults to the host of peer.advertise and the port of join.listen.',
  },
  text(
    'cluster.join',
    'Comma-separated peer addresses (host:port), used to bootstrap and to find members that moved.',
  ),
  integer(
    'cluster.bootstrapExpect',
    0,
    0,
    9,
    'Bootstrap a cluster when exactly this many empty nodes have met. 0 disables bootstrap.',
  ),
  {
    key: 'cluster.discovery.mode',
    kind: 'choice',
    defaultValue: 'off',
    choices: ['off', 'dns', 'dns-srv', 'consul', 'etcd'],
    description: 'Where addresses of other nodes come from, in place of `cluster.join`.',
  },
  text(
    'cluster.discovery.name',
    'DNS name to resolve, or key prefix in Consul and etcd (default `stockade`).',
  ),
  path(
    'cluster.discovery.config',
    'JSON file (mode 0600) with discovery options; see docs/guides/discovery.md.',
    '',
  ),
  {
    key: 'cluster.leaveOnStop',
    kind: 'flag',
    defaultValue: 'false',
    description: 'Leave the cluster permanently on shutdown. Intended for ephemeral machines.',
  },
  {
    key: 'cluster.replicaWrites',
    kind: 'flag',
    defaultValue: 'true',
    description:
      'Accept writes that read replicas forward. Set it to false on every voter to make the key of a replica read-only.',
  },
  reapSetting('cluster.reap.voter', 'A voter', ', while three voters or more are left'),
  reapSetting('cluster.reap.readReplica', 'A read replica', ''),
  path('auth.file', 'The auth file: users, bcrypt hashes, permissions (mode 0600).'),
  {
    key: 'auth.source',
    kind: 'choice',
    defaultValue: 'cluster',
    choices: ['cluster', 'file'],
    description:
      '`cluster`: users are replicated from the first `stockade user` change on; `file`: this node always follows its own auth file.',
  },
  path(
    'audit.file',
    'The audit log (mode 0600); empty: audit/audit.log in the data directory.',
    '',
  ),
  {
    key: 'audit.onFailure',
    kind: 'choice',
    defaultValue: 'refuse',
    choices: ['refuse', 'alarm'],
    description:
      'If the audit log cannot be written: `refuse` rejects the action; `alarm` performs and logs it.',
  },
  integer(
    'audit.fileBytes',
    64 * 1024 * 1024,
    64 * 1024,
    1024 * 1024 * 1024,
    'Size at which the audit log is rotated.',
  ),
  integer('audit.files', 16, 2, 1000, 'How many files of the audit log are kept.'),
  integer('raft.heartbeatMs', 100, 10, 10_000, 'Interval between leader heartbeats.'),
  integer(
    'raft.electionMs',
    600,
    100,
    60_000,
    'An election starts after one to two times this long without a leader.',
  ),
  integer(
    'raft.segmentBytes',
    16 * 1024 * 1024,
    1024 * 1024,
    1024 * 1024 * 1024,
    'Size of one file of the Raft log.',
  ),
  integer(
    'raft.trailingEntries',
    500_000,
    0,
    100_000_000,
    'Applied entries retained in the Raft log. A node that lags further needs a snapshot.',
  ),
  integer(
    'raft.trailingBytes',
    256 * 1024 * 1024,
    1024 * 1024,
    1024 * 1024 * 1024 * 1024,
    'Maximum size of retained entries, also capped at the larger of a quarter of the database and four segments (one segment on a single node); ' +
      'up to four times this value while another node needs them.',
  ),
  {
    key: 'db.foreignKeys',
    kind: 'flag',
    defaultValue: 'false',
    description:
      'Enforce foreign keys. Chosen when a cluster is created; the same on all its nodes.',
  },
  integer(
    'db.readers',
    4,
    1,
    64,
    'Maximum reader processes per API server. One user may occupy all but one.',
  ),
  integer(
    'db.statementDeadlineMs',
    defaultStatementDeadlineMs,
    10,
    3_600_000,
    'A read that runs longer is killed.',
  ),
  integer(
    'db.writeTimeoutMs',
    5000,
    10,
    86_400_000,
    'CPU time of one write request or transaction. All other writes wait while it runs.',
  ),
  integer(
    'db.schemaTimeoutMs',
    60_000,
    10,
    86_400_000,
    'The CPU time limit for a request that changes the schema or loads SQL text.',
  ),
  integer(
    'db.writeMemoryBytes',
    2 ** 30,
    2 ** 27,
    2 ** 40,
    'Memory of the writer process above which a write is stopped. Every node needs this much to spare.',
  ),
  integer(
    'db.readMemoryBytes',
    readerResidentBytesMax,
    2 ** 27,
    2 ** 33,
    'Memory of a reader process above which its query is stopped.',
  ),
  integer(
    'db.readTempBytes',
    readerTempBytesMax,
    2 ** 26,
    2 ** 47,
    'Size of one temporary file that a query writes, for example to sort.',
  ),
  integer(
    'db.transactionIdleMs',
    30_000,
    10,
    1_800_000,
    'An interactive transaction is rolled back after this long without a request.',
  ),
  integer(
    'db.transactionTotalMs',
    transactionTotalMs,
    10,
    1_800_000,
    'An interactive transaction is rolled back when it has been open this long.',
  ),
  integer(
    'db.transactionBlockMs',
    5000,
    10,
    120_000,
    'An interactive transaction is rolled back when its pauses have kept other writes waiting this long.',
  ),
  integer(
    'db.slowStatementMs',
    1000,
    0,
    3_600_000,
    'Log data requests that take longer than this. 0 disables the log.',
  ),
  integer('db.maxRows', rowsMax, 1, 100_000_000, 'Maximum rows in one result.'),
  maintenanceSetting('db.autoVacuum', 'VACUUM, which removes free pages and preserves rowids'),
  maintenanceSetting('db.autoOptimize', 'ANALYZE, which updates query planner statistics'),
  integer('db.maxBytes', resultBytesMax, 1024, 30 * 2 ** 20, 'Maximum result size of one request.'),
  integer(
    'db.quotaBytes',
    0,
    0,
    2 ** 47,
    'Database size above which the leader refuses new data. 0 disables the quota.',
  ),
  integer(
    'consistency.checkHours',
    168,
    0,
    8760,
    'Hours between full consistency checks. With 0 they run only on POST /consistency.',
  ),
  ...cdcSettings,
  path(
    'backup.auto.store',
    'JSON file (mode 0600) that describes the store for scheduled backups; see docs/guides/backups.md.',
    '',
  ),
  {
    key: 'backup.auto.interval',
    kind: 'duration',
    defaultValue: 'off',
    min: 1000,
    max: yearMs,
    description:
      'Interval between backups, for example 30m or 24h. Skipped if nothing has changed.',
  },
  flag('backup.auto.compress', true, 'Store backups as gzip files.'),
  flag('backup.auto.vacuum', false, 'Omit free pages. Backups are smaller but take longer.'),
  flag(
    'backup.auto.readBack',
    true,
    'Download each backup to verify it. Otherwise the local copy is verified.',
  ),
  integer('backup.auto.keep', 0, 0, 100_000, 'Number of backups to keep. 0 keeps all.'),
  {
    key: 'backup.auto.keepFor',
    kind: 'duration',
    defaultValue: 'off',
    min: 1000,
    max: 100 * yearMs,
    description: 'Delete backups older than this, except the newest. `off` disables the age limit.',
  },
  path(
    'restore.auto.store',
    'JSON file that describes the store from which a new cluster is restored.',
    '',
  ),
  text('restore.auto.name', 'Name of the backup to restore. Defaults to the newest.'),
  path(
    'restore.auto.file',
    'Database file, optionally gzipped, from which a new cluster is restored.',
    '',
  ),
  {
    key: 'restore.auto.onFailure',
    kind: 'choice',
    defaultValue: 'refuse',
    choices: ['refuse', 'continue'],
    description: 'If the backup is unavailable: `refuse` does not start; `continue` starts empty.',
  },
  integer(
    'queue.depth',
    queueDefaults.depth,
    1,
    1_000_000,
    'Maximum queued writes per API server.',
  ),
  integer('queue.batch', queueDefaults.batch, 1, 10_000, 'Maximum queued writes in one batch.'),
  integer(
    'queue.timeoutMs',
    queueDefaults.timeoutMs,
    1,
    60_000,
    'How long a queued write waits for its batch to fill.',
  ),
  {
    key: 'queue.transaction',
    kind: 'flag',
    defaultValue: String(queueDefaults.transaction),
    description: 'Execute each batch as one transaction.',
  },
  flag('compat.statusCodes', false, 'Respond with 401 to every denied request, as rqlite does.'),
  flag(
    'compat.doubleQuotedStrings',
    true,
    'Read "text" as a string where no column has that name, as rqlite does. Turn it off to make a misspelt "column" an error.',
  ),
  flag(
    'compat.plaintextPasswords',
    false,
    'Accept plaintext passwords in the auth file, as rqlite does.',
  ),
  flag('insecure.cdcEndpoint', false, 'Allow an http:// cdc.endpoint on loopback, for testing.'),
  text(
    'insecure.anonymous',
    'Comma-separated permissions that the user `*` may hold besides `ready`. Loopback only.',
  ),
  text(
    'insecure.trustedVoters',
    'Comma-separated names of nodes to accept as voters while no known voter is reachable. Set it for one start of a node that was down while its voters were replaced.',
  ),
];

/** `http.clientCa` is `STOCKADE_HTTP_CLIENT_CA` in the environment. */
export const environmentNameOf = (key: string): string =>
  `STOCKADE_${key
    .replace(/([a-z])([A-Z])/g, '$1_$2')
    .replaceAll('.', '_')
    .toUpperCase()}`;
