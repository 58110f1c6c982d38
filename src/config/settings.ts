// Every setting of a node. One entry here defines the key in node.yaml, the flag, the environment
// variable, the help text, the field of `NodeConfig`, the published schema and the reference page.
// Rules that involve several settings are in conflicts.ts. scopes.ts says which settings belong to
// the cluster.

import { isIPv6 } from 'node:net';
import { confinementModes } from '#base/confinement/rights.ts';
import { userFields } from '#base/identity/certificate-uri.ts';
import { isNodeName, type NodeName } from '#base/identity/names.ts';
import { parseAddressRange } from '#base/io/addresses.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { parseTimeMs, timeFormat } from '#base/io/time-text.ts';
import {
  bodyBytesMax,
  chainBytesMax,
  readerResidentBytesMax,
  readerTempBytesMax,
  resultBytesMax,
  rowsMax,
  snapshotsPerUserMax,
  snapshotUsersMax,
  statementDeadlineMs,
  transactionTotalMs,
} from '#base/limits.ts';
import { retentionBytesDefault, retentionBytesMin } from '#db/changes/limits.ts';
import { type Permission, permissionNames } from '#security/auth/principal.ts';
import { extensionList } from './extension-setting.ts';
import {
  address,
  choice,
  choiceOrOff,
  configError,
  duration,
  flag,
  integer,
  type ListItem,
  list,
  optional,
  path,
  required,
  type Section,
  Setting,
  type SettingContext,
  text,
  type ValuesOf,
} from './setting.ts';

const [KiB, MiB, GiB, TiB] = [2 ** 10, 2 ** 20, 2 ** 30, 2 ** 40];
const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;
/** A shorter time would remove nodes that are only restarting. */
const reapMsMin = 5000;

/** Origins must match what browsers send: no trailing slash, no uppercase letters. */
const origin: ListItem<string> = {
  expected: 'https://host, with a port if any',
  parse: (item) => (URL.parse(item)?.origin === item ? item : undefined),
};

const hostName: ListItem<string> = {
  expected: 'names or addresses, without ports',
  parse: (item) =>
    /^[\w-]+(?:\.[\w-]+)*$/.test(item) || isIPv6(item) ? item.toLowerCase() : undefined,
};

const addressRange: ListItem<string> = {
  expected: 'IP addresses, or CIDR ranges without bits set after the prefix, as in 192.0.2.0/24',
  parse: (item) => (typeof parseAddressRange(item) === 'string' ? undefined : item),
};

const peerAddress: ListItem<string> = {
  expected: 'a comma-separated list of host:port',
  parse: (item) => (parseHostPort(item) === undefined ? undefined : item),
};

const nodeName: ListItem<NodeName> = {
  expected: 'a comma-separated list of node names',
  parse: (item) => (isNodeName(item) ? item : undefined),
};

/** Anonymous access never includes administration. */
const anonymousPermissions = permissionNames.filter((name) => name !== 'all' && name !== 'admin');

const anonymousPermission: ListItem<Permission> = {
  expected: anonymousPermissions.join(', '),
  parse: (item) => anonymousPermissions.find((name) => name === item),
};

const regularExpression = (source: string, { key }: SettingContext): string => {
  try {
    new RegExp(source, 'u');
    return source;
  } catch {
    throw configError(`${key} is not a regular expression`, 'For example ^(orders|customers)$.');
  }
};

const time = (value: string, { key }: SettingContext): number => {
  const ms = parseTimeMs(value);
  if (ms === undefined) throw configError(`${key} is not a valid time`, `Use ${timeFormat}.`);
  return ms;
};

/** Errors do not quote the URL, which may hold a secret. */
const webhookUrl = (value: string, { key }: SettingContext): string => {
  const url = URL.parse(value);
  if (url === null || url.hash !== '') {
    throw configError(`${key} must be a URL`, 'For example https://events.example.com/changes.');
  }
  if (url.username === '' && url.password === '') return url.href;
  throw configError(
    `${key} must not contain credentials`,
    'Put a token into a file: cdc.bearerFile.',
  );
};

/** In the order in which the documentation shows them. */
export const sections = {
  node: {
    name: required(text('The name of this node; it is in its certificate and never changes.')),
    data: required(path('The data directory (mode 0700).')),
    log: {
      level: choice('info', ['debug', 'info', 'warn', 'error'], 'Minimum level of log messages.'),
      format: choice(
        'auto',
        ['auto', 'pretty', 'json'],
        '`auto` is pretty on a terminal, else JSON lines.',
      ),
    },
    confinement: choice(
      'on',
      confinementModes,
      'Confine the processes that run SQL or serve the API, as far as the system allows. With `required`, the node does not start if a protection is missing. With `insecure-off`, a bug in SQLite can expose the keys.',
    ),
    stopNoticeMs: integer(
      2000,
      [0, 600_000],
      'How long a node with clients reports not ready after SIGTERM, before it drains.',
    ),
    drainMs: integer(
      5000,
      [0, 600_000],
      'How long a stopping node waits for idle connections and read-only transactions, and then for each request that it has accepted.',
    ),
    avoidLeadership: flag(
      false,
      'Lead only while no other voter is fit to. For a voter that is far from the others.',
    ),
    memoryBytes: integer(
      0,
      [0, 128 * TiB],
      'Memory of all processes of this node together, at least 384 MiB. With 0, the limit of its container, or else half of the machine.',
    ),
  },
  http: {
    listen: required(
      address(
        'Where the HTTPS API listens. The host [::] means all addresses, and 0.0.0.0 all of IPv4.',
      ),
      '127.0.0.1:4001',
    ),
    advertise: address(
      'API address advertised to clients and other nodes. Defaults to http.listen.',
    ),
    certificate: required(path('Certificate (PEM, with chain) of the HTTPS API.')),
    key: required(path('Key of the HTTPS API (mode 0600).')),
    clientCa: path('CA for client certificates. If empty, none are requested.'),
    verifyClient: flag(false, 'Refuse connections without a certificate from http.clientCa.'),
    certificateUser: choiceOrOff(
      userFields,
      'Log a client in as the common name, first DNS name or first email address of its certificate.',
    ),
    limits: {
      bodyBytes: integer(
        bodyBytesMax,
        [KiB, GiB],
        'Largest request body. Raising it also allows more statements.',
      ),
    },
    allowOrigins: list(origin, 'Comma-separated origins whose web pages may use the API (CORS).'),
    allowHosts: list(
      hostName,
      'Comma-separated Host header values to accept besides the names in the certificate.',
    ),
    proxyProtocolFrom: list(
      addressRange,
      'Comma-separated addresses or CIDR ranges of proxies. They must send a PROXY protocol header (v1 or v2), and the client address in it is trusted.',
    ),
  },
  peer: {
    listen: required(address('Where other nodes connect (mutual TLS 1.3 only).'), '127.0.0.1:4002'),
    advertise: address('Peer address advertised to other nodes. Defaults to peer.listen.'),
    certificate: required(path('Certificate (PEM) of this node, issued by the peer CA.')),
    key: required(path('Key of that certificate (mode 0600).')),
    ca: required(path('The CA (PEM) that issues the node certificates of this cluster.')),
  },
  tls: {
    chainBytes: integer(
      chainBytesMax,
      [4 * KiB, 96 * KiB],
      'Largest certificate chain that a client, a peer or another server may present.',
    ),
  },
  join: {
    listen: address(
      'Listen address for joining nodes, open only during a grant. Defaults to the port after peer.listen.',
    ),
    advertise: address(
      'Join address written into tokens. Defaults to the host of peer.advertise and the port of join.listen.',
    ),
  },
  cluster: {
    join: list(
      peerAddress,
      'Comma-separated peer addresses (host:port), used to bootstrap and to find members that moved.',
    ),
    bootstrapExpect: integer(
      0,
      [0, 9],
      'Bootstrap a cluster when exactly this many empty nodes have met. 0 disables bootstrap.',
    ),
    discovery: {
      mode: choiceOrOff(
        ['dns', 'dns-srv', 'consul', 'etcd'],
        'Where addresses of other nodes come from, in place of `cluster.join`.',
      ),
      name: text('DNS name to resolve, or key prefix in Consul and etcd (default `stockade`).'),
      config: path(
        'JSON file (mode 0600) with discovery options; see docs/guides/cluster.md#discovery.',
      ),
    },
    leaveOnStop: flag(
      false,
      'Leave the cluster permanently on shutdown. Intended for ephemeral machines.',
    ),
    replicaWrites: flag(
      false,
      "Accept writes that read replicas forward, which lets a replica's key write as any user. Unless it is set, the value with which the cluster was created holds.",
    ),
    reap: {
      voter: duration(
        'off',
        [reapMsMin, yearMs],
        'A voter that is unreachable for this long (for example 30m or 24h) is removed permanently, while three voters or more are left. `off` disables removal.',
      ),
      readReplica: duration(
        'off',
        [reapMsMin, yearMs],
        'A read replica that is unreachable for this long (for example 30m or 24h) is removed permanently. `off` disables removal.',
      ),
    },
  },
  auth: {
    file: required(path('The auth file: users, bcrypt hashes, permissions (mode 0600).')),
    source: choice(
      'cluster',
      ['cluster', 'file'],
      '`cluster`: users are replicated from the first `stockade user` change on; `file`: this node always follows its own auth file.',
    ),
    issuerCa: path('CAs (PEM) of issuers of JSON Web Tokens, in addition to the public ones.'),
  },
  ca: {
    directory: path(
      'The authority directory, without a passphrase. Set it on one voter, which then renews the certificates of all members.',
    ),
    manual: flag(
      false,
      'Set it on a voter if you renew certificates by hand or externally, now that the voter with `ca.directory` is gone. It ends the alarm `renewer_missing`.',
    ),
    lifetime: required(
      duration(
        '365d',
        [10_000, 825 * 24 * hourMs],
        'Lifetime of the certificates that this node renews.',
      ),
      '365d',
    ),
  },
  audit: {
    file: path('The audit log (mode 0600); empty: audit/audit.log in the data directory.'),
    onFailure: choice(
      'refuse',
      ['refuse', 'alarm'],
      'If the audit log cannot be written: `refuse` rejects the action; `alarm` performs and logs it.',
    ),
    fileBytes: integer(64 * MiB, [64 * KiB, GiB], 'Size at which the audit log is rotated.'),
    files: integer(16, [2, 1000], 'How many files of the audit log are kept.'),
  },
  raft: {
    heartbeatMs: integer(100, [10, 10_000], 'Interval between leader heartbeats.'),
    electionMs: integer(
      600,
      [100, 60_000],
      'An election starts after one to two times this long without a leader. Failed elections lengthen that.',
    ),
    catchUpMs: integer(
      40_000,
      [0, hourMs],
      'How long a leader that is told to stop or to transfer goes on serving, until a successor has nearly applied the log.',
    ),
    segmentBytes: integer(16 * MiB, [MiB, GiB], 'Size of one file of the Raft log.'),
    trailingEntries: integer(
      500_000,
      [0, 100_000_000],
      'Applied entries retained in the Raft log. A node that lags further needs a snapshot.',
    ),
    trailingBytes: integer(
      256 * MiB,
      [MiB, TiB],
      'Maximum size of retained entries, also capped at the larger of a quarter of the database and four segments (one segment on a single node); up to four times this value while another node or the archive needs them.',
    ),
  },
  db: {
    foreignKeys: flag(
      true,
      'Enforce foreign keys. Chosen when a cluster is created; a node without this setting follows its cluster. If it is not set, a new cluster enforces them, and refuses a REPLACE that could change child rows. With `true`, that REPLACE runs.',
    ),
    extensions: extensionList(
      'SQLite extensions to load, each with path, sha256, functions, modules and deterministic. They are trusted code.',
    ),
    readers: integer(
      4,
      [1, 64],
      'Readers per API server that run slow reads at the same time. One user may occupy all but one. Up to 8 more work for users who have none. See docs/reference/limits.md.',
    ),
    statementDeadlineMs: integer(
      statementDeadlineMs,
      [10, hourMs],
      'A read that runs longer is killed. Time spent waiting for the client to take its rows does not count.',
    ),
    writeTimeoutMs: integer(
      5000,
      [10, 24 * hourMs],
      'CPU time of one write request or transaction. All other writes wait while it runs.',
    ),
    schemaTimeoutMs: integer(
      60_000,
      [10, 24 * hourMs],
      'The CPU time limit for a request that changes the schema or loads SQL text.',
    ),
    writeMemoryBytes: integer(
      GiB,
      [128 * MiB, TiB],
      'Memory of the writer process above which a write is stopped. Every node needs this much to spare. Unless set, at most half of `node.memoryBytes`.',
    ),
    readMemoryBytes: integer(
      readerResidentBytesMax,
      [128 * MiB, 8 * GiB],
      'Memory of a reader process above which its query is stopped. Unless set, at most half of `node.memoryBytes`.',
    ),
    readTempBytes: integer(
      readerTempBytesMax,
      [64 * MiB, 128 * TiB],
      'Size of one temporary file that a query writes, for example to sort. All files of a user together may be four times as large.',
    ),
    transactionIdleMs: integer(
      30_000,
      [10, 1_800_000],
      'An interactive transaction is rolled back after this long without a request.',
    ),
    transactionTotalMs: integer(
      transactionTotalMs,
      [10, 1_800_000],
      'An interactive transaction is rolled back when it has been open this long.',
    ),
    transactionBlockMs: integer(
      5000,
      [10, 120_000],
      'An interactive transaction is rolled back when one pause has kept other writes waiting this long. All its pauses together may take one to five times as long, depending on its work. A planned change of leader waits this long for it.',
    ),
    slowStatementMs: integer(
      1000,
      [0, hourMs],
      'Log data requests that take longer than this. 0 disables the log.',
    ),
    maxRows: integer(rowsMax, [1, 1_000_000_000_000], 'Maximum rows in one result.'),
    autoVacuum: duration(
      'off',
      [1000, yearMs],
      'Interval between runs of VACUUM, which removes free pages and preserves rowids. Runs on all nodes, for databases of up to 256 MiB. `off` disables it.',
    ),
    autoOptimize: duration(
      'off',
      [1000, yearMs],
      'Interval between runs of ANALYZE, which updates query planner statistics. Runs on all nodes, for databases of up to 256 MiB. `off` disables it.',
    ),
    maxBytes: integer(
      resultBytesMax,
      [KiB, 128 * TiB],
      'Maximum result size of one request. A write, or a step of a transaction that may write, can rely on at most 15 MiB.',
    ),
    maxSnapshots: integer(
      snapshotsPerUserMax,
      [1, 1024],
      'Read-only transactions and unfinished large results of one user, per API server.',
    ),
    maxSnapshotUsers: integer(
      snapshotUsersMax,
      [1, 256],
      'Users who may have those at the same time, per API server. Each needs reader processes of its own, in addition to `db.readers`.',
    ),
    quotaBytes: integer(
      0,
      [0, 128 * TiB],
      'Database size above which the leader refuses new data. 0 disables the quota.',
    ),
  },
  consistency: {
    checkHours: integer(
      168,
      [0, 8760],
      'Hours between full consistency checks. With 0 they run only after a snapshot, and on POST /consistency.',
    ),
  },
  cdc: {
    enabled: flag(
      false,
      'Capture row changes for GET /db/changes; see docs/guides/change-capture.md. Each entry is then committed separately.',
    ),
    retentionBytes: integer(
      retentionBytesDefault,
      [retentionBytesMin, TiB],
      'Bytes of captured changes that this node keeps; the oldest are dropped first. Their file can be about twice as large.',
    ),
    endpoint: optional(
      'The https:// URL to which the leader posts changes. If empty, the webhook is disabled.',
      webhookUrl,
    ),
    serviceId: text('Sent to the receiver as service_id, unless empty.'),
    rowIdsOnly: flag(false, 'Post rowids without the values of rows.'),
    tableFilter: optional(
      'Regular expression: only tables whose names match are posted.',
      regularExpression,
    ),
    tls: {
      ca: path('CA (PEM) that verifies the receiver. Defaults to the system CAs.'),
      certificate: path('Optional client certificate (PEM) presented to the receiver.'),
      key: path('Key of that certificate (mode 0600).'),
      serverName: text(
        "Name expected in the receiver's certificate. Defaults to the host of the endpoint.",
      ),
    },
    signatureKeyFile: path(
      'File (mode 0600) with a key of at least 32 characters: requests are signed with HMAC-SHA256.',
    ),
    bearerFile: path('File (mode 0600) with a token, sent as Authorization: Bearer.'),
    maxBatchSize: integer(10, [1, 1000], 'Maximum log entries in one request.'),
    maxBatchDelayMs: integer(200, [10, 60_000], 'How long changes wait for their batch to fill.'),
    highWatermarkIntervalMs: integer(
      1000,
      [100, 60_000],
      'Interval at which the leader reports delivery progress to the other nodes.',
    ),
    transmitTimeoutMs: integer(5000, [100, 600_000], 'Timeout of one request.'),
    transmitRetryPolicy: choice(
      'linear',
      ['linear', 'exponential'],
      'Delay between attempts: `linear` always uses the minimum, `exponential` doubles it each time. Retries are unlimited.',
    ),
    transmitMinBackoffMs: integer(1000, [10, hourMs], 'Minimum delay between attempts.'),
    transmitMaxBackoffMs: integer(30_000, [10, hourMs], 'Maximum delay between attempts.'),
  },
  backup: {
    auto: {
      store: path(
        'JSON file (mode 0600) that describes the store for scheduled backups and the archive; see docs/guides/backups.md.',
      ),
      interval: duration(
        'off',
        [1000, yearMs],
        'Interval between backups, for example 30m or 24h. Skipped if nothing has changed.',
      ),
      intervalMax: duration(
        'off',
        [1000, 100 * yearMs],
        'Lets a backup wait up to this long, while replaying the writes since the last one would be faster than that backup was. Drills then restore only new backups, or once in this period. `off` takes a backup at each `interval`.',
      ),
      compress: flag(true, 'Store backups as gzip files.'),
      vacuum: flag(false, 'Omit free pages. Backups are smaller but take longer.'),
      readBack: flag(
        true,
        'Download each backup to verify it. Otherwise the local copy is verified.',
      ),
      keepFor: duration(
        '7d',
        [1000, 100 * yearMs],
        'Every moment of this period can be restored; what is older is deleted. `off` keeps everything. If it is not set, a longer period that the store has recorded applies.',
      ),
      keep: integer(
        1,
        [1, 100_000],
        'Number of newest backups that are kept beyond `keepFor`. If it is not set, a higher number that the store has recorded applies.',
      ),
      drillInterval: duration(
        '24h',
        [1000, yearMs],
        'Interval between restore drills, in which the leader restores from the store to check it. `off` disables them.',
      ),
      rebuild: flag(
        false,
        'A new cluster restores the newest state of this store, and starts empty only if the store is empty.',
      ),
      beginEmptyAfter: text(
        'Lets automatic bootstrap create a cluster that is empty, or from `restore.auto`, although the store has backups, if the newest has this name. The waiting nodes log that name.',
      ),
    },
  },
  restore: {
    auto: {
      store: path('JSON file that describes the store from which a new cluster is restored.'),
      to: optional('Restore the state at this time, instead of the newest.', time),
      before: integer(0, [0, Number.MAX_SAFE_INTEGER], 'Restore the state before this log entry.'),
      name: text('Restore this backup. With `to` or `before`, start from it.'),
      cluster: text('ID of the cluster to restore, if the store holds several.'),
      file: path('Database file, optionally gzipped, from which a new cluster is restored.'),
      onFailure: choice(
        'refuse',
        ['refuse', 'continue'],
        'If the backup is unavailable: `refuse` does not start; `continue` starts empty.',
      ),
    },
  },
  // The same defaults as rqlite.
  queue: {
    depth: integer(1024, [1, 1_000_000], 'Maximum queued writes per API server.'),
    batch: integer(128, [1, 10_000], 'Maximum queued writes in one batch.'),
    timeoutMs: integer(50, [1, 60_000], 'How long a queued write waits for its batch to fill.'),
    transaction: flag(false, 'Execute each batch as one transaction.'),
  },
  compat: {
    rqlite: flag(
      false,
      "Restore rqlite's habits on `/db`, although they can give a wrong result without an error. For applications that rely on them.",
    ),
    statusCodes: flag(false, 'Respond with 401 to every denied request, as rqlite does.'),
    doubleQuotedStrings: flag(
      false,
      'Read "text" as a string where no column has that name, so that a misspelt "column" is no error. If it is not set at all, "text" is a string only in the rows of INSERT ... VALUES, or as `compat.rqlite` says.',
    ),
    plaintextPasswords: flag(false, 'Accept plaintext passwords in the auth file, as rqlite does.'),
  },
  insecure: {
    cdcEndpoint: flag(false, 'Allow an http:// cdc.endpoint on loopback, for testing.'),
    anonymous: list(
      anonymousPermission,
      'Comma-separated permissions that the user `*` may hold besides `ready`. Loopback only.',
    ),
    trustedVoters: list(
      nodeName,
      'Comma-separated names of nodes to accept as voters while no known voter is reachable. Set it for one start of a node that was down while its voters were replaced.',
    ),
  },
} satisfies Section;

/** The values as the operator set them. Durations are in milliseconds, and paths are absolute. */
export type Settings = ValuesOf<typeof sections>;

export type QueueSettings = Settings['queue'];

/** Secrets appear only as paths. The sender process reads the files. */
export type WebhookSettings = Settings['cdc'] & { readonly endpoint: string };

const flatten = (section: Section, prefix: string): [string, Setting<unknown>][] =>
  Object.entries(section).flatMap(([name, node]): [string, Setting<unknown>][] =>
    node instanceof Setting ? [[prefix + name, node]] : flatten(node, `${prefix}${name}.`),
  );

/** All settings by their dotted key, such as `http.listen`. */
export const settings: ReadonlyMap<string, Setting<unknown>> = new Map(flatten(sections, ''));

/** `http.clientCa` is `STOCKADE_HTTP_CLIENT_CA` in the environment. */
export const environmentNameOf = (key: string): string =>
  `STOCKADE_${key
    .replace(/([a-z])([A-Z])/g, '$1_$2')
    .replaceAll('.', '_')
    .toUpperCase()}`;
