// Which settings belong to a node, and which to the cluster. Any voter can become the leader, so
// all voters need the same value of a setting that decides what a leader does.
import type { Setting } from './setting.ts';
import { type sections, settings } from './settings.ts';

/**
 * - `cluster`: voters compare it, and `stockade join` copies it.
 * - `cluster-by-hand`: voters compare it, but `join` only names it. It may hold a secret, or it
 *   restores data.
 * - `node-by-hand`: it is not compared, but a new voter probably needs it, so `join` names it.
 * - `node`: neither.
 */
export type Scope = 'cluster' | 'cluster-by-hand' | 'node-by-hand' | 'node';

/** A scope for a whole section, or one for each of its entries. */
type Scopes<Node> =
  Node extends Setting<unknown> ? Scope : Scope | { [Name in keyof Node]: Scopes<Node[Name]> };

const scopes: Scopes<typeof sections> = {
  node: 'node',
  http: {
    listen: 'node',
    advertise: 'node',
    certificate: 'node',
    key: 'node',
    clientCa: 'node',
    verifyClient: 'node-by-hand',
    certificateUser: 'node-by-hand',
    limits: 'cluster',
    allowOrigins: 'node-by-hand',
    allowHosts: 'node-by-hand',
    proxyProtocolFrom: 'node-by-hand',
  },
  peer: 'node',
  tls: 'node-by-hand',
  join: 'node',
  cluster: {
    join: 'node',
    bootstrapExpect: 'node',
    discovery: 'node',
    leaveOnStop: 'node',
    replicaWrites: 'cluster',
    reap: 'cluster',
  },
  auth: { file: 'node', source: 'node-by-hand', issuerCa: 'node-by-hand' },
  ca: 'node',
  audit: 'node',
  raft: 'node-by-hand',
  db: {
    foreignKeys: 'cluster',
    extensions: 'node-by-hand',
    readers: 'node',
    statementDeadlineMs: 'cluster',
    writeTimeoutMs: 'cluster',
    schemaTimeoutMs: 'cluster',
    writeMemoryBytes: 'cluster',
    readMemoryBytes: 'node',
    readTempBytes: 'node',
    transactionIdleMs: 'cluster',
    transactionTotalMs: 'cluster',
    transactionBlockMs: 'cluster',
    slowStatementMs: 'node',
    maxRows: 'cluster',
    autoVacuum: 'cluster',
    autoOptimize: 'cluster',
    maxBytes: 'cluster',
    maxSnapshots: 'node',
    maxSnapshotUsers: 'node',
    quotaBytes: 'cluster',
  },
  consistency: 'cluster',
  cdc: {
    enabled: 'cluster',
    retentionBytes: 'cluster',
    // Many receivers have their token in the path, or even in the host name.
    endpoint: 'cluster-by-hand',
    serviceId: 'cluster',
    rowIdsOnly: 'cluster',
    tableFilter: 'cluster',
    tls: 'node-by-hand',
    signatureKeyFile: 'node-by-hand',
    bearerFile: 'node-by-hand',
    maxBatchSize: 'cluster',
    maxBatchDelayMs: 'cluster',
    highWatermarkIntervalMs: 'cluster',
    transmitTimeoutMs: 'cluster',
    transmitRetryPolicy: 'cluster',
    transmitMinBackoffMs: 'cluster',
    transmitMaxBackoffMs: 'cluster',
  },
  backup: {
    auto: {
      // The path is the node's. What the file says belongs to the cluster.
      store: 'node',
      interval: 'cluster',
      intervalMax: 'cluster',
      compress: 'cluster',
      vacuum: 'cluster',
      readBack: 'cluster',
      keepFor: 'cluster',
      keep: 'cluster',
      drillInterval: 'cluster',
      rebuild: 'cluster-by-hand',
      beginEmptyAfter: 'node',
    },
  },
  restore: 'node',
  queue: 'node-by-hand',
  compat: {
    rqlite: 'cluster',
    statusCodes: 'node-by-hand',
    doubleQuotedStrings: 'cluster',
    plaintextPasswords: 'node-by-hand',
  },
  insecure: { cdcEndpoint: 'node-by-hand', anonymous: 'node-by-hand', trustedVoters: 'node' },
};

type ScopeTree = Scope | { readonly [name: string]: ScopeTree };

/** The scope of a dotted key, such as `db.quotaBytes`. Undefined if there is no such setting. */
export const scopeOf = (key: string): Scope | undefined => {
  if (!settings.has(key)) return undefined;
  let tree: ScopeTree | undefined = scopes;
  for (const name of key.split('.')) {
    if (typeof tree === 'object') tree = tree[name];
  }
  return typeof tree === 'string' ? tree : undefined;
};

/** Whether all voters must agree on a setting. */
export const belongsToCluster = (key: string): boolean => {
  const scope = scopeOf(key);
  return scope === 'cluster' || scope === 'cluster-by-hand';
};
