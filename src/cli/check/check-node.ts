// The checks of `stockade check`. Startup stops at the first problem; these report all problems at
// once, and warn about certificates that expire soon.

import { dirname, join } from 'node:path';
import { describeMissing, missingProtectionsHint } from '#base/confinement/protections.ts';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { verifyExtension } from '#base/io/extension-list.ts';
import { type FileSystem, systemErrorCode } from '#base/io/file-system.ts';
import { requirePrivate } from '#base/io/private-path.ts';
import { canWriteTo, writeAccessHint } from '#base/io/write-access.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import { readConfigurations } from '#config/data-directory/configuration-file.ts';
import { plannedIdentity } from '#config/data-directory/create-identity.ts';
import { type DirectoryIdentity, identityFileName } from '#config/data-directory/identity-file.ts';
import { refuseLinkedDirectories } from '#config/data-directory/linked-directories.ts';
import { hasSegments, requireLog } from '#config/data-directory/lost-log.ts';
import { readIdentity, readPrivateText } from '#config/data-directory/node-files.ts';
import { openHttpsMaterial, openPeerMaterial } from '#config/data-directory/tls-material.ts';
import type { Address } from '#config/own-addresses.ts';
import { damageAdvice } from '#db/sqlite/damage.ts';
import { currentDatabaseFiles, hasDatabase, headerMagic } from '#db/storage/database-files.ts';
import { recoverSegments } from '#replication/raft-log/recover-log.ts';
import { authFileRulesOf, type FileUser, parseAuthFile } from '#security/auth/auth-file.ts';
import {
  type CertificateExpiry,
  describeExpiry,
  expiryStateOf,
  httpsExpiries,
  peerExpiries,
} from '#security/tls/certificate-expiry.ts';
import { checkHttpsChain } from '#security/tls/material.ts';
import { confineChildren } from '#server/confine-children.ts';
import { requireSafeEnvironment } from '#server/environment.ts';
import { refuseAuthorityKeys } from '#server/startup-checks.ts';
import { checkAdvertisedHost, checkAuthority } from './check-certificates.ts';
import type { RunningNode } from './check-cluster.ts';
import { type CheckLine, checkLine, failedLine } from './check-line.ts';
import { checkBackupStore, checkRestoreSource } from './check-stores.ts';
import { checkUpgrade } from './check-upgrade.ts';

export interface CheckReport {
  readonly lines: readonly CheckLine[];
  /** Undefined if the auth file is invalid. */
  readonly users: ReadonlyMap<string, FileUser> | undefined;
}

export interface CheckOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Undefined if the node is stopped. */
  readonly running: RunningNode | undefined;
  /** Resolves to the reason why the address cannot be bound, if any. */
  readonly portProblem: (address: Address) => Promise<string | undefined>;
}

interface CheckOutcome<T> {
  readonly line: CheckLine;
  readonly value: T | undefined;
}

/** Runs one check and turns a CodedError into a failed result. */
const runCheck = <T>(
  what: string,
  check: () => T,
  describe: (value: T) => string,
): CheckOutcome<T> => {
  try {
    const value = check();
    return { value, line: { what, state: 'ok', detail: describe(value), hint: '' } };
  } catch (error) {
    return { value: undefined, line: failedLine(what, error) };
  }
};

const checkExpiry = (expiry: CertificateExpiry, nowMs: number): CheckLine => {
  const isGood = expiryStateOf(expiry, nowMs) === 'good';
  return {
    what: 'certificate expiry',
    state: isGood ? 'ok' : 'soon',
    detail: describeExpiry(expiry, nowMs),
    hint: isGood
      ? ''
      : 'Renew it with `stockade renew` where the CA keys are; a CA with `stockade rotate-ca`. With the Helm chart, check its CronJob instead.',
  };
};

const checkConfinement = (config: NodeConfig): CheckLine => {
  const { line, value: missing = [] } = runCheck(
    'confinement',
    () => confineChildren(config),
    () => 'files, system calls, signals and capabilities are restricted',
  );
  if (missing.length === 0) return line;
  const detail = `missing: ${describeMissing(missing)}`;
  return { ...line, state: 'weak', detail, hint: missingProtectionsHint };
};

const checkPorts = async ({
  config,
  running,
  portProblem,
}: CheckOptions): Promise<readonly CheckLine[]> => {
  const listeners = [
    ['http.listen', config.http.listen],
    ['peer.listen', config.peer.listen],
    ['join.listen', config.join.listen],
  ] as const;
  return Promise.all(
    listeners.map(async ([what, address]): Promise<CheckLine> => {
      const hostPort = formatAddress(address);
      const problem = await portProblem(address);
      if (problem === undefined)
        return { what, state: 'ok', detail: `${hostPort} is free`, hint: '' };
      if (running !== undefined) {
        if (running.safety === undefined)
          return checkLine(what, 'unchecked', `${hostPort} may be in use by this node`);
        if (running.safety.listens.includes(hostPort))
          return checkLine(what, 'ok', `${hostPort}: in use by this node`);
        if (running.safety.listens.some((own) => own.endsWith(`:${address.port}`))) {
          return checkLine(what, 'unchecked', `${hostPort}: this node still has that port`);
        }
      }
      const hint = 'Stop the program that uses the port, or configure another address.';
      return { what, state: 'wrong', detail: `${hostPort}: ${problem}`, hint };
    }),
  );
};

/** `isNew`: the node bootstraps, and its first start will create the directory's content. */
const checkDataDirectory = (
  config: NodeConfig,
  effects: NodeEffects,
): DirectoryIdentity & { readonly isNew: boolean } => {
  const { files } = effects;
  const { name, data } = config.node;
  const planned = config.cluster.bootstrapExpect > 0 ? plannedIdentity(config, effects) : undefined;
  if (planned !== undefined) {
    const status = files.status(data);
    if (status !== undefined) requirePrivate(data, status);
    const nearest = status === undefined ? dirname(data) : data;
    if (canWriteTo(nearest)) return { ...planned, isNew: true };
    throw new CodedError('file_permissions', `${nearest} is not writable`, {
      hint: writeAccessHint,
    });
  }
  const identity = readIdentity(data, name, files);
  refuseLinkedDirectories(data, files);
  for (const directory of ['raft', 'db']) {
    const path = join(data, directory);
    const status = files.status(path);
    if (status !== undefined) requirePrivate(path, status);
  }
  requireLog(data, identity, files);
  return { ...identity, isNew: false };
};

/** Other systems that the node depends on. Trying them would send changes, or register the node. */
const uncheckedServices = ({ cdc, cluster }: NodeConfig): readonly CheckLine[] => [
  ...(cdc.endpoint === undefined ? [] : [checkLine('webhook', 'unchecked', 'nothing was sent')]),
  ...(cluster.discovery.mode === undefined
    ? []
    : [checkLine('discovery', 'unchecked', `${cluster.discovery.mode} was not asked`)]),
];

/** Runs all checks of the local node. It writes only a probe in the backup store. */
export const checkNode = async (options: CheckOptions): Promise<CheckReport> => {
  const { config, effects, environment, running } = options;
  const { files, clock } = effects;
  const nowMs = clock.wallMs();
  const data = runCheck(
    'data directory',
    () => checkDataDirectory(config, effects),
    ({ name, cluster, isNew }) =>
      `${isNew ? 'the first start creates ' : ''}node ${name} of cluster ${cluster}`,
  );
  const identity = data.value;
  const storedData = (): CheckLine => {
    const what = 'stored data';
    if (identity === undefined) return checkLine(what, 'unchecked', 'it needs the data directory');
    if (identity.isNew) return checkLine(what, 'ok', 'none yet');
    if (running !== undefined)
      return checkLine(what, 'unchecked', 'the running node is changing it');
    return runCheck(what, () => checkStoredData(config.node.data, identity, files), String).line;
  };
  const peer =
    identity === undefined
      ? undefined
      : runCheck(
          'peer certificate',
          () => openPeerMaterial(config.peer, identity, effects).current(),
          () => 'chain, dates, name, purposes and key are valid; the key is private',
        );
  const https = runCheck(
    'HTTPS certificate',
    () => {
      const material = openHttpsMaterial(config.http, effects).current();
      checkHttpsChain(material.certificate, config.http.certificate);
      return material;
    },
    () => 'chain, dates and key are valid; the key is private',
  );
  const rules = authFileRulesOf(config);
  const passwords = rules.plaintextPasswords
    ? 'plaintext passwords allowed'
    : 'passwords as bcrypt hashes';
  const auth = runCheck(
    'auth file',
    () => parseAuthFile(readPrivateText(config.auth.file, files), rules, config.auth.file),
    (users) => `${users.size} users, ${passwords}; the file is private`,
  );
  const expiries = [
    ...(peer?.value === undefined ? [] : peerExpiries(peer.value)),
    ...(https.value === undefined ? [] : httpsExpiries(https.value)),
  ];
  const strayKeys = runCheck(
    'CA keys',
    () => refuseAuthorityKeys(config, files),
    () => 'none beside the certificates of this node',
  );
  // With `ca.directory`, that setting's line says whether this node has the keys.
  const keys =
    config.ca.directory !== undefined && strayKeys.line.state === 'ok' ? [] : [strayKeys];
  const variables = runCheck(
    'environment',
    () => requireSafeEnvironment(environment),
    () => 'no unsafe variables are set',
  );
  const extensions = config.db.extensions.map((extension) =>
    runCheck(
      'extension',
      () => verifyExtension(extension),
      () => `${extension.path} has its SHA-256`,
    ),
  );
  const time: CheckLine = {
    what: 'clock',
    state: 'unchecked',
    detail: `${new Date(nowMs).toISOString()}: compare it with another machine`,
    hint: '',
  };
  return {
    users: auth.value,
    lines: [
      data.line,
      storedData(),
      peer?.line ?? checkLine('peer certificate', 'unchecked', 'it needs the data directory'),
      https.line,
      ...(https.value === undefined ? [] : [checkAdvertisedHost(config, https.value.certificate)]),
      ...expiries.map((expiry) => checkExpiry(expiry, nowMs)),
      ...[...keys, auth, variables, ...extensions].map(({ line }) => line),
      ...checkAuthority(config, files),
      ...(await checkBackupStore(config, running?.safety, files)),
      ...(await checkRestoreSource(config.restore.auto, identity?.hasLog === true, files)),
      ...uncheckedServices(config),
      checkConfinement(config),
      ...(await checkPorts(options)),
      time,
      ...(identity === undefined ? [] : checkUpgrade(config, identity, auth.value, files)),
    ],
  };
};

/** SQLite's smallest page size. Even after a crash, a database consists of whole pages. */
const sectorBytes = 512;

/** Whether a non-empty database exists. */
const hasNonEmptyDatabase = (dataDirectory: string, files: FileSystem): boolean => {
  if (!hasDatabase(dataDirectory, files)) return false;
  const { database } = currentDatabaseFiles(dataDirectory, files);
  using file = files.open(database, 'write');
  const header = Buffer.alloc(sectorBytes);
  const bytes = file.read(header, 0);
  if (bytes === 0) return false;
  if (bytes === sectorBytes && header.toString('latin1').startsWith(headerMagic)) return true;
  throw new CodedError('storage_failed', `${database} is not a database`, {
    hint: `It is damaged; ${damageAdvice}.`,
  });
};

const describeLogAndDatabase = (dataDirectory: string, files: FileSystem): string => {
  const log = hasSegments(dataDirectory, files)
    ? recoverSegments(files, join(dataDirectory, 'raft'))?.state
    : undefined;
  const logText =
    log === undefined ? 'no log yet' : `an intact log up to entry ${log.terms.lastIndex}`;
  if (hasNonEmptyDatabase(dataDirectory, files))
    return `${logText}; a database, which was not read`;
  if (log === undefined || log.terms.compactedIndex === 0) return `${logText}; no database yet`;
  throw new CodedError('storage_failed', `the database of ${dataDirectory} is missing or empty`, {
    hint: `The log has been compacted and cannot rebuild it; ${damageAdvice}.`,
  });
};

/**
 * Describes the data of a stopped node, without locking it. Reads the entire Raft log but only the
 * header of the database, so the two are not compared.
 *
 * @throws CodedError `log_damaged`, `data_directory_foreign`, `storage_failed`
 */
const checkStoredData = (
  dataDirectory: string,
  identity: DirectoryIdentity,
  files: FileSystem,
): string => {
  try {
    // Detects a read-only file system.
    files.open(join(dataDirectory, identityFileName), 'write').close();
    readConfigurations(dataDirectory, identity, files);
    return describeLogAndDatabase(dataDirectory, files);
  } catch (cause) {
    if (cause instanceof CodedError || systemErrorCode(cause) === undefined) throw cause;
    const reason = cause instanceof Error ? cause.message : '';
    throw new CodedError('storage_failed', `${dataDirectory} cannot be used: ${reason}`, {
      hint: 'The node needs read and write access. Check the mount, the owner and the disk.',
      cause,
    });
  }
};
