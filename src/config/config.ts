// Loads a node's configuration. Precedence: flags, environment, file, defaults. An unknown key is
// an error that suggests the closest known key.

import { isIPv6 } from 'node:net';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { parseAddressRange } from '#auth/addresses.ts';
import { isPermission, type Permission, permissionNames } from '#auth/principal.ts';
import { settingsIn } from '#db/storage/cluster-settings.ts';
import { parseDurationMs } from '#duration.ts';
import { CodedError } from '#errors.ts';
import { type UserField, userFields } from '#identity/certificate-uri.ts';
import { isLoopbackAddress } from '#identity/loopback.ts';
import { type NodeName, nodeNameFrom } from '#identity/names.ts';
import { unreachable } from '#invariant.ts';
import { parseYaml } from '#io/yaml-text.ts';
import {
  type BackupConfig,
  parseBackupConfig,
  parseRestoreConfig,
  type RestoreConfig,
} from './backup-config.ts';
import { type CdcConfig, parseCdcConfig } from './cdc-config.ts';
import { type ClusterConfig, parseClusterConfig } from './cluster-config.ts';
import { type Address, nextPort, requireDistinctAddresses } from './own-addresses.ts';
import type { QueueSettings } from './queue-config.ts';
import { configError, type Setting } from './setting.ts';
import { environmentNameOf, settings } from './settings.ts';
import { closestName } from './spelling.ts';

/** A node's settings, checked and resolved. */
export interface NodeConfig {
  readonly node: {
    readonly name: string;
    readonly data: string;
    readonly logLevel: string;
    readonly logFormat: string;
    readonly drainMs: number;
  };
  readonly http: {
    readonly listen: Address;
    readonly advertise: Address;
    readonly certificate: string;
    readonly key: string;
    readonly clientCa: string | undefined;
    readonly verifyClient: boolean;
    readonly certificateUser: UserField | undefined;
    readonly bodyBytesMax: number;
    readonly allowOrigins: readonly string[];
    readonly allowHosts: readonly string[];
    readonly proxyProtocolFrom: readonly string[];
  };
  readonly peer: {
    readonly listen: Address;
    readonly advertise: Address;
    readonly certificate: string;
    readonly key: string;
    readonly ca: string;
  };
  /** The join listener. `advertise` defaults to the peer host and the listener's port. */
  readonly join: { readonly listen: Address; readonly advertise: Address | undefined };
  readonly auth: { readonly file: string; readonly replicate: boolean };
  readonly cluster: ClusterConfig;
  readonly audit: {
    readonly file: string;
    /** Refuse actions that cannot be written to the audit log. */
    readonly refuseOnFailure: boolean;
    readonly fileBytes: number;
    readonly filesMax: number;
  };
  readonly raft: {
    readonly heartbeatMs: number;
    readonly electionMs: number;
    readonly segmentBytes: number;
    readonly trailingEntries: number;
    readonly trailingBytes: number;
  };
  readonly db: {
    readonly foreignKeys: boolean;
    /** Milliseconds between runs. Undefined disables a kind. */
    readonly maintenance: Readonly<Record<'vacuum' | 'optimize', number | undefined>>;
    readonly readers: number;
    readonly statementDeadlineMs: number;
    readonly writeTimeoutMs: number;
    readonly schemaTimeoutMs: number;
    readonly writeMemoryBytes: number;
    readonly readMemoryBytes: number;
    readonly readTempBytes: number;
    readonly transactionIdleMs: number;
    readonly transactionTotalMs: number;
    readonly transactionBlockMs: number;
    /** 0 disables the slow-request log. */
    readonly slowStatementMs: number;
    readonly rowsMax: number;
    readonly bytesMax: number;
    /** 0 disables the quota. */
    readonly quotaBytes: number;
  };
  /** Undefined if change capture is off. */
  readonly cdc: CdcConfig | undefined;
  /** Undefined if scheduled backups are off. */
  readonly backup: BackupConfig | undefined;
  /** Undefined if a new cluster starts empty. */
  readonly restore: RestoreConfig | undefined;
  readonly consistency: { readonly checkHours: number };
  readonly queue: QueueSettings;
  readonly compat: {
    readonly statusCodes: boolean;
    readonly doubleQuotedStrings: boolean;
    readonly plaintextPasswords: boolean;
  };
  readonly insecure: {
    /** Permissions that the user `*` may hold besides health. */
    readonly anonymous: readonly Permission[];
    readonly cdcEndpoint: boolean;
    /** Nodes that count as voters while no known voter is reachable. */
    readonly trustedVoters: readonly NodeName[];
  };
}

/** Configuration sources, highest precedence first. */
export interface ConfigSources {
  /** Command-line settings such as `--http.listen=...`, by key. */
  readonly flags: ReadonlyMap<string, string>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Path and text of the configuration file. */
  readonly file: { readonly path: string; readonly text: string } | undefined;
}

const settingsByKey = new Map(settings.map((setting) => [setting.key, setting]));

/** @throws CodedError `config_invalid`, naming the setting and its valid values */
export const parseConfig = (sources: ConfigSources): NodeConfig => {
  const values = mergeSources(sources);
  const baseDirectory =
    sources.file === undefined ? process.cwd() : dirname(resolve(sources.file.path));
  const text = (key: string): string =>
    validateValue(requireSetting(key), values.get(key) ?? '', baseDirectory);
  const integer = (key: string): number => Number(text(key));
  const address = (key: string): Address => parseAddress(key, text(key));
  const advertised = (key: string, listen: string): Address =>
    parseAddress(key, text(key) === '' ? text(listen) : text(key));
  const optional = (key: string): string | undefined => (text(key) === '' ? undefined : text(key));
  const listenAddresses = {
    http: address('http.listen'),
    peer: address('peer.listen'),
    join: text('join.listen') === '' ? nextPort(address('peer.listen')) : address('join.listen'),
  };
  requireDistinctAddresses(listenAddresses);
  const verifyClient = text('http.verifyClient') === 'true';
  const certificateUser = userFields.find((field) => field === text('http.certificateUser'));
  if ((verifyClient || certificateUser !== undefined) && text('http.clientCa') === '') {
    throw configError(
      `http.${verifyClient ? 'verifyClient' : 'certificateUser'} is set, but http.clientCa is not`,
      'Set http.clientCa to the CA that issues client certificates.',
    );
  }
  return {
    node: {
      name: text('node.name'),
      data: text('node.data'),
      logLevel: text('node.log.level'),
      logFormat: text('node.log.format'),
      drainMs: integer('node.drainMs'),
    },
    http: {
      listen: listenAddresses.http,
      advertise: advertised('http.advertise', 'http.listen'),
      certificate: text('http.certificate'),
      key: text('http.key'),
      clientCa: optional('http.clientCa'),
      verifyClient,
      certificateUser,
      bodyBytesMax: integer('http.limits.bodyBytes'),
      allowOrigins: parseOrigins('http.allowOrigins', text('http.allowOrigins')),
      allowHosts: parseHosts('http.allowHosts', text('http.allowHosts')),
      proxyProtocolFrom: parseRanges('http.proxyProtocolFrom', text('http.proxyProtocolFrom')),
    },
    peer: {
      listen: listenAddresses.peer,
      advertise: advertised('peer.advertise', 'peer.listen'),
      certificate: text('peer.certificate'),
      key: text('peer.key'),
      ca: text('peer.ca'),
    },
    join: {
      listen: listenAddresses.join,
      advertise: text('join.advertise') === '' ? undefined : address('join.advertise'),
    },
    auth: { file: text('auth.file'), replicate: text('auth.source') === 'cluster' },
    audit: {
      file: optional('audit.file') ?? join(text('node.data'), 'audit', 'audit.log'),
      refuseOnFailure: text('audit.onFailure') === 'refuse',
      fileBytes: integer('audit.fileBytes'),
      filesMax: integer('audit.files'),
    },
    cluster: parseClusterConfig(text, advertised('peer.advertise', 'peer.listen').host),
    raft: {
      heartbeatMs: integer('raft.heartbeatMs'),
      electionMs: integer('raft.electionMs'),
      segmentBytes: integer('raft.segmentBytes'),
      trailingEntries: integer('raft.trailingEntries'),
      trailingBytes: integer('raft.trailingBytes'),
    },
    db: {
      foreignKeys: text('db.foreignKeys') === 'true',
      maintenance: {
        vacuum: parseDurationMs(text('db.autoVacuum')),
        optimize: parseDurationMs(text('db.autoOptimize')),
      },
      readers: integer('db.readers'),
      statementDeadlineMs: integer('db.statementDeadlineMs'),
      writeTimeoutMs: integer('db.writeTimeoutMs'),
      schemaTimeoutMs: integer('db.schemaTimeoutMs'),
      writeMemoryBytes: integer('db.writeMemoryBytes'),
      readMemoryBytes: integer('db.readMemoryBytes'),
      readTempBytes: integer('db.readTempBytes'),
      transactionIdleMs: integer('db.transactionIdleMs'),
      transactionTotalMs: integer('db.transactionTotalMs'),
      transactionBlockMs: integer('db.transactionBlockMs'),
      slowStatementMs: integer('db.slowStatementMs'),
      rowsMax: integer('db.maxRows'),
      bytesMax: integer('db.maxBytes'),
      quotaBytes: integer('db.quotaBytes'),
    },
    cdc: parseCdcConfig(text),
    backup: parseBackupConfig(text),
    restore: parseRestoreConfig(text),
    consistency: { checkHours: integer('consistency.checkHours') },
    queue: {
      depth: integer('queue.depth'),
      batch: integer('queue.batch'),
      timeoutMs: integer('queue.timeoutMs'),
      transaction: text('queue.transaction') === 'true',
    },
    compat: {
      statusCodes: text('compat.statusCodes') === 'true',
      doubleQuotedStrings: text('compat.doubleQuotedStrings') === 'true',
      plaintextPasswords: text('compat.plaintextPasswords') === 'true',
    },
    insecure: {
      anonymous: parseAnonymousPermissions(text('insecure.anonymous'), address('http.listen')),
      cdcEndpoint: text('insecure.cdcEndpoint') === 'true',
      trustedVoters: (text('insecure.trustedVoters').match(/[^,\s]+/g) ?? []).map(nodeNameFrom),
    },
  };
};

const requireSetting = (key: string): Setting => {
  const setting = settingsByKey.get(key);
  if (setting !== undefined) return setting;
  const nearest = closestName(key, [...settingsByKey.keys()]);
  throw configError(`there is no setting ${key}`, `Did you mean ${nearest}?`);
};

const mergeSources = (sources: ConfigSources): Map<string, string> => {
  const values = new Map<string, string>();
  for (const setting of settings) {
    if (setting.defaultValue !== undefined) values.set(setting.key, setting.defaultValue);
  }
  if (sources.file !== undefined) {
    for (const [key, value] of fileValues(sources.file.path, sources.file.text)) {
      values.set(requireSetting(key).key, value);
    }
  }
  for (const [key, value] of environmentValues(sources.environment)) values.set(key, value);
  for (const [key, value] of sources.flags) values.set(requireSetting(key).key, value);
  for (const { key } of settings) {
    if (!values.has(key))
      throw configError(`${key} is not set`, `Set ${key} in the configuration.`);
  }
  return values;
};

const fileValues = (path: string, text: string): [string, string][] => {
  let document: unknown;
  try {
    document = parseYaml(text);
  } catch (cause) {
    throw new CodedError('config_invalid', `${path} is not YAML`, {
      cause,
      hint: cause instanceof Error ? cause.message : 'Check its syntax.',
    });
  }
  return flatten('', document ?? {}, path);
};

const flatten = (prefix: string, value: unknown, path: string): [string, string][] => {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) {
    return Object.entries(value).flatMap(([key, inner]) =>
      flatten(prefix === '' ? key : `${prefix}.${key}`, inner, path),
    );
  }
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') {
    return [[prefix, String(value)]];
  }
  throw configError(
    `${prefix} in ${path} must be a string or a number`,
    'Give it one plain value.',
  );
};

type Environment = ConfigSources['environment'];

const keysByVariable = new Map(settings.map(({ key }) => [environmentNameOf(key), key]));

/** Kubernetes sets these for every Service whose name starts with `stockade`. */
const isServiceLink = (name: string, value: string): boolean =>
  /_SERVICE_(?:HOST$|PORT)|_PORT_\d+_(?:TCP|UDP|SCTP)/.test(name) ||
  (name.endsWith('_PORT') && /^(?:tcp|udp|sctp):\/\//.test(value));

/** The `STOCKADE_` variables that are neither settings nor set by Kubernetes. */
export const unknownVariables = (environment: Environment): readonly string[] =>
  Object.entries(environment)
    .filter(([name, value]) => value !== undefined && !isServiceLink(name, value))
    .map(([name]) => name)
    .filter((name) => name.startsWith('STOCKADE_') && !keysByVariable.has(name));

const environmentValues = (environment: Environment): [string, string][] => {
  const known = [...keysByVariable.keys()];
  // An unknown name inside a section is a misspelt setting. Others may belong to other programs.
  const sections = new Set(known.map((name) => name.split('_')[1]));
  const misspelt = unknownVariables(environment).find((name) => sections.has(name.split('_')[1]));
  if (misspelt !== undefined) {
    throw configError(
      `the environment variable ${misspelt} does not match any setting`,
      `Did you mean ${closestName(misspelt, known)}?`,
    );
  }
  return [...keysByVariable].flatMap(([name, key]): [string, string][] => {
    const value = environment[name];
    return value === undefined ? [] : [[key, value]];
  });
};

const validateValue = (setting: Setting, text: string, baseDirectory: string): string => {
  const { key, kind } = setting;
  switch (kind) {
    case 'text':
    case 'address':
      return text;
    case 'path':
      if (text === '') return text;
      return isAbsolute(text) ? text : resolve(baseDirectory, text);
    case 'flag':
      if (text === 'true' || text === 'false') return text;
      throw configError(`${key} is ${JSON.stringify(text)}`, 'Use true or false.');
    case 'choice':
      if (setting.choices?.includes(text) === true) return text;
      throw configError(`${key} is ${JSON.stringify(text)}`, `Use ${setting.choices?.join(', ')}.`);
    case 'integer': {
      const [min, max] = [setting.min ?? 0, setting.max ?? Number.MAX_SAFE_INTEGER];
      if (/^\d{1,15}$/.test(text) && Number(text) >= min && Number(text) <= max) return text;
      throw configError(
        `${key} is ${JSON.stringify(text)}`,
        `Use an integer from ${min} to ${max}.`,
      );
    }
    case 'duration': {
      const ms = parseDurationMs(text);
      const [min, max] = [setting.min ?? 0, setting.max ?? Number.MAX_SAFE_INTEGER];
      if (text === durationOff || (ms !== undefined && ms >= min && ms <= max)) return text;
      throw configError(
        `${key} is ${JSON.stringify(text)}`,
        `Use off, or ${min / 1000}s to ${Math.floor(max / 3_600_000)}h, as in 90s, 30m or 24h.`,
      );
    }
    default:
      return unreachable(kind);
  }
};

const durationOff = 'off';

const parseAddress = (key: string, text: string): Address => {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535) {
    throw configError(`${key} is ${JSON.stringify(text)}`, 'Use host:port, as in 127.0.0.1:4001.');
  }
  return { host, port };
};

/** Origins must match what browsers send: no trailing slash, no uppercase letters. */
const parseOrigins = (key: string, text: string): readonly string[] => {
  const origins = splitList(text);
  for (const origin of origins) {
    if (URL.canParse(origin) && new URL(origin).origin === origin) continue;
    throw configError(
      `${key} contains the invalid value ${JSON.stringify(origin)}`,
      'Use https://host, with a port if any.',
    );
  }
  return origins;
};

const splitList = (text: string): readonly string[] =>
  text === '' ? [] : text.split(',').map((item) => item.trim());

const parseHosts = (key: string, text: string): readonly string[] =>
  splitList(text).map((item) => {
    const host = item.toLowerCase();
    if (/^[\w-]+(?:\.[\w-]+)*$/.test(host) || isIPv6(host)) return host;
    throw configError(
      `${key} contains the invalid value ${JSON.stringify(host)}`,
      'Use names or addresses, without ports.',
    );
  });

const parseRanges = (key: string, text: string): readonly string[] =>
  splitList(text).map((item) => {
    const range = parseAddressRange(item);
    if (typeof range !== 'string') return item;
    throw configError(`${key}: ${range}`, 'Use IP addresses or CIDR ranges, separated by commas.');
  });

/** Anonymous access is limited to loopback and never includes administration. */
const parseAnonymousPermissions = (text: string, listen: Address): readonly Permission[] => {
  const key = 'insecure.anonymous';
  const names = splitList(text);
  if (names.length > 0 && !isLoopbackAddress(listen.host)) {
    throw configError(
      `${key} is set, but http.listen is not on loopback`,
      'Use 127.0.0.1 or [::1].',
    );
  }
  return names.map((name) => {
    if (isPermission(name) && name !== 'all' && name !== 'admin') return name;
    const allowedNames = permissionNames.filter((known) => known !== 'all' && known !== 'admin');
    throw configError(
      `${key} contains the invalid value ${JSON.stringify(name)}`,
      `Use ${allowedNames.join(', ')}.`,
    );
  });
};

/** `host:port`, with brackets around an IPv6 address. */
export const formatAddress = ({ host, port }: Address): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;

/** Reads `db.foreignKeys` from an encoded cluster record. A joining node must match it. */
export const readForeignKeysSetting = (clusterRecord: Uint8Array): boolean =>
  settingsIn(clusterRecord)?.foreignKeys ?? false;
