// The authority directory (docs/internals/formats.md#authority-directory) stores the certificate
// and key of each CA generation, records which generations issue and are trusted, and keeps the
// inventory. Server processes never open it.

import { createPublicKey, type KeyObject, randomBytes, type X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { type ClusterId, clusterIdFrom, clusterIdFromBytes } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { publicFileMode, systemFiles } from '#base/io/file-system.ts';
import { isProcessAlive } from '#base/io/proc.ts';
import { replaceFiles, writeNewFile } from '#base/io/write-file-atomically.ts';
import { ensureDirectory, exists, readPemFile, readText } from '#certs-tool/files.ts';
import type { Validity } from '#certs-tool/pki/authority.ts';
import {
  createAuthority,
  issueCertificate,
  type KeyedCertificate,
} from '#certs-tool/pki/authority.ts';
import { formatHolder, type Holder, profiles } from '#certs-tool/pki/holder.ts';
import { altNamesOf, parseCertificate, parseCertificates } from '#certs-tool/pki/parse.ts';
import { isSealedKey, sealKey, unsealKey } from '#certs-tool/pki/sealed-key.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import { readPrivatePem } from '#config/data-directory/pem-files.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import {
  type AuthorityKind,
  authorityKinds,
  builtInAuthorityOf,
  isIssuedBy,
  keyPinOf,
} from '#security/tls/certificate.ts';
import { type IssuedRecord, RecordFile, type RevokedRecord } from './inventory.ts';

export interface AuthorityState {
  /** The generation that signs new certificates. */
  readonly issuing: number;
  /** Trusted generations in ascending order: one, or two during a rotation. */
  readonly trusted: readonly number[];
  /** The highest generation ever created. */
  readonly latest: number;
  /** From the creation of a new generation until all members have dropped the old one. */
  readonly isRotating?: boolean;
  /** The name constraints of all generations, if any. */
  readonly permittedHosts?: readonly string[] | undefined;
}

/** The content of authority.json. */
type StateFile = { readonly cluster: string } & Partial<Record<AuthorityKind, AuthorityState>>;

export interface NewAuthorities {
  /** Both by default. The client CA may be kept in a separate directory. */
  readonly kinds?: readonly AuthorityKind[];
  /** Defaults to the directory's existing cluster ID, or else a random one. */
  readonly cluster?: ClusterId | undefined;
  readonly days?: number | undefined;
  /** Limits the client CA to these hosts. See name-constraints.ts. */
  readonly clientHosts?: readonly string[];
  /** Encrypts the keys. */
  readonly passphrase?: string | undefined;
}

export interface IssueOptions extends Omit<Validity, 'nowMs'> {
  /** Empty for a user. */
  readonly hosts: readonly string[];
  /** For an HTTPS certificate: the node whose renewals get these hosts. */
  readonly node?: string | undefined;
}

const version = 1;

/** Several processes may use a directory at once, so its state is read again for each call. */
export class AuthorityDirectory {
  readonly path: string;
  readonly cluster: ClusterId;
  readonly issued: RecordFile<IssuedRecord>;
  readonly revoked: RecordFile<RevokedRecord>;
  /** Certificates of users that the cluster has denied. Their keys are never certified again. */
  readonly denied: RecordFile<IssuedRecord>;
  readonly #passphrase: string | undefined;
  /** Unsealed keys by their sealed text, because unsealing takes half a second. */
  readonly #unsealed = new Map<string, string>();

  private constructor(path: string, cluster: ClusterId, passphrase: string | undefined) {
    this.path = path;
    this.cluster = cluster;
    this.issued = new RecordFile(path, 'issued.jsonl');
    this.revoked = new RecordFile(path, 'revoked.jsonl');
    this.denied = new RecordFile(path, 'denied.jsonl');
    this.#passphrase = passphrase;
  }

  /**
   * @param passphrase needed only to sign with an encrypted key
   * @throws CodedError `config_invalid` if the directory is missing or corrupt, `file_permissions`
   *   if other users can access it
   */
  static open(path: string, passphrase?: string): AuthorityDirectory {
    const file = readStateFile(path);
    if (file !== undefined) {
      return new AuthorityDirectory(path, clusterIdFrom(file.cluster), passphrase);
    }
    throw new CodedError('config_invalid', `${path} is not an authority directory`, {
      hint: "pass the cluster's authority directory with --authority DIR (`stockade init` creates it in the node directory); use `stockade-certs ca new` only for a new cluster",
    });
  }

  /**
   * Creates CAs. Input is validated before the directory is created.
   *
   * @throws CodedError `already_exists` if one of the CAs exists, `file_permissions`
   */
  static create(path: string, options: NewAuthorities): AuthorityDirectory {
    const { kinds = authorityKinds, days, passphrase } = options;
    const existing = readStateFile(path)?.cluster;
    const cluster = clusterIdFrom(
      options.cluster ?? existing ?? clusterIdFromBytes(randomBytes(16)),
    );
    const directory = new AuthorityDirectory(path, cluster, passphrase);
    const created = kinds.map((kind) => {
      const permittedHosts = kind === 'client' ? options.clientHosts : undefined;
      const state = { issuing: 1, trusted: [1], latest: 1, permittedHosts };
      return { kind, state, ca: directory.#newGeneration(kind, state, days) };
    });
    ensureDirectory(path);
    directory.withLock(() => {
      const file = readStateFile(path) ?? { cluster };
      if (file.cluster !== cluster || kinds.some((kind) => file[kind] !== undefined)) {
        throw new CodedError('already_exists', `${path} has a CA of cluster ${file.cluster}`, {
          hint: 'replace it with `stockade rotate-ca`, or choose another directory with --authority',
        });
      }
      for (const { kind, ca } of created) directory.#writeGeneration(kind, 1, ca);
      directory.saveStates(Object.fromEntries(created.map(({ kind, state }) => [kind, state])));
    });
    return directory;
  }

  /** The CAs in this directory. */
  kinds(): readonly AuthorityKind[] {
    return authorityKinds.filter((kind) => readStateFile(this.path)?.[kind] !== undefined);
  }

  /** @throws CodedError `config_invalid` if the directory does not contain this CA */
  state(kind: AuthorityKind): AuthorityState {
    const state = readStateFile(this.path)?.[kind];
    if (state !== undefined) return state;
    throw new CodedError('config_invalid', `${this.path} contains no ${kind} CA`, {
      hint: `create it with \`stockade-certs ca new --kind ${kind}\`, or use another directory`,
    });
  }

  /** Saves the states of CAs and regenerates their trust files. The caller must hold the lock. */
  saveStates(states: Omit<StateFile, 'cluster'>): void {
    const file = { version, cluster: this.cluster, ...readStateFile(this.path), ...states };
    const stateText = `${JSON.stringify(file, undefined, 2)}\n`;
    const trustFiles = authorityKinds.flatMap((kind) => {
      const state = states[kind];
      if (state === undefined) return [];
      const content = Buffer.from(this.trust(kind, state));
      return [{ path: this.trustPath(kind), content, mode: publicFileMode }];
    });
    // The state is replaced first because the trust files can be rebuilt from it.
    const stateFile = { path: statePath(this.path), content: Buffer.from(stateText) };
    replaceFiles([stateFile, ...trustFiles], systemFiles);
  }

  /** The bundle of trusted CA certificates that is distributed to servers and clients. */
  trustPath(kind: AuthorityKind): string {
    return join(this.path, `${kind}-ca.crt`);
  }

  /** The trusted certificates of one CA as a PEM bundle, newest first. */
  trust(kind: AuthorityKind, { trusted } = this.state(kind)): string {
    return trusted
      .toReversed()
      .map((generation) => this.certificate(kind, generation))
      .join('');
  }

  generationPath(kind: AuthorityKind, generation: number, extension: 'crt' | 'key'): string {
    return join(this.path, `${kind}-ca.g${generation}.${extension}`);
  }

  /** The certificate of a generation, as PEM. */
  certificate(kind: AuthorityKind, generation = this.state(kind).issuing): string {
    return readPemFile(this.generationPath(kind, generation, 'crt'));
  }

  /**
   * The decrypted key of a generation, as PEM.
   *
   * @throws CodedError `certificate_invalid` if the passphrase is missing or wrong
   */
  key(kind: AuthorityKind, generation = this.state(kind).issuing): string {
    const path = this.generationPath(kind, generation, 'key');
    requireOwnerOnly(path);
    const text = readPrivatePem(path, systemFiles);
    if (!isSealedKey(text)) return text;
    if (this.#passphrase === undefined) {
      throw new CodedError('certificate_invalid', 'the CA key is encrypted with a passphrase', {
        hint: 'Give it with --passphrase-file FILE, or with --passphrase-file - on standard input.',
      });
    }
    const key = this.#unsealed.get(text) ?? unsealKey(text, this.#passphrase);
    this.#unsealed.set(text, key);
    return key;
  }

  /** All generations of a CA with their certificates, newest first. Includes retired ones. */
  generations(kind: AuthorityKind, { latest } = this.state(kind)) {
    return Array.from({ length: latest }, (_, index) => latest - index).map((generation) => ({
      kind,
      generation,
      certificate: this.certificate(kind, generation),
    }));
  }

  /** The generation of a CA that signed a certificate, even if it is retired. */
  issuerOf(kind: AuthorityKind, issued: X509Certificate): number | undefined {
    const generations = this.kinds().includes(kind) ? this.generations(kind) : [];
    return generations.find(({ certificate }) => isIssuedBy(issued, parseCertificate(certificate)))
      ?.generation;
  }

  /**
   * Certifies a public key with the current generation of the holder's CA. The certificate is
   * recorded before it is returned, so that every certificate can be revoked.
   *
   * @throws CodedError `certificate_invalid`, `config_invalid`, or `safety_check` for a denied key
   */
  issue(holder: Holder, publicKey: KeyObject, { node, ...options }: IssueOptions): string {
    const kind = profiles[holder.kind].ca;
    const { issuing: generation, permittedHosts } = this.state(kind);
    const pem = issueCertificate(
      { certificate: this.certificate(kind, generation), key: this.key(kind, generation) },
      { cluster: this.cluster, holder, publicKey, permittedHosts, nowMs: Date.now(), ...options },
    );
    const certificate = parseCertificate(pem);
    const keyPin = keyPinOf(certificate);
    if (holder.kind === 'user' && this.#isBarred(keyPin)) {
      const message = `this key of ${formatHolder(holder)} was denied or revoked, and may be stolen`;
      throw new CodedError('safety_check', message, {
        hint: 'use a new key: omit --reuse-key, or run `stockade-certs csr` in an empty directory',
      });
    }
    this.issued.append({
      serial: certificate.serialNumber.toLowerCase(),
      holder: formatHolder(holder),
      kind,
      generation,
      node,
      hosts: altNamesOf(certificate).hosts,
      notAfter: certificate.validToDate.toISOString(),
      keyPin,
    });
    return pem;
  }

  /** The serial numbers of the certificates that were revoked here, or denied by the cluster. */
  withdrawnSerials(): ReadonlySet<string> {
    const deniedPins = new Set(this.denied.read().map(({ keyPin }) => keyPin));
    const denied = this.issued.read().filter(({ keyPin }) => deniedPins.has(keyPin));
    return new Set([...this.revoked.read(), ...denied].map(({ serial }) => serial));
  }

  /** Revoking a certificate that has been replaced says nothing against its key. */
  #isBarred(keyPin: string): boolean {
    const withdrawn = this.withdrawnSerials();
    const records = this.issued.read().filter((record) => record.keyPin === keyPin);
    return records.length > 0 && records.every(({ serial }) => withdrawn.has(serial));
  }

  /** Like {@link issue}, for a new key. */
  issueWithKey(holder: Holder, options: IssueOptions): KeyedCertificate {
    const key = newPrivateKey();
    return { certificate: this.issue(holder, createPublicKey(key), options), key };
  }

  /** Creates successors that are trusted but do not issue yet. The caller must hold the lock. */
  addGenerations(kinds: readonly AuthorityKind[]): void {
    const states = kinds.map((kind) => {
      const { issuing, latest: previous, permittedHosts } = this.state(kind);
      const latest = previous + 1;
      const state = {
        issuing,
        trusted: [issuing, latest],
        latest,
        isRotating: true,
        permittedHosts,
      };
      // The new key inherits the passphrase. Decrypting the old key proves that it is right.
      this.key(kind);
      this.#writeGeneration(kind, latest, this.#newGeneration(kind, state));
      return [kind, state] as const;
    });
    this.saveStates(Object.fromEntries(states));
  }

  /**
   * Runs `action` with the directory locked. A lock left by a dead process is taken over.
   *
   * @throws CodedError `safety_check` if another process holds the lock
   */
  withLock<Value>(action: () => Value): Value {
    const path = join(this.path, 'lock');
    if (exists(path)) {
      const owner = Number(readText(path));
      if (owner > 0 && isProcessAlive(owner)) {
        throw new CodedError('safety_check', `${this.path} is locked by process ${owner}`, {
          hint: `wait for it to finish; if it is another program, delete ${path}`,
        });
      }
      systemFiles.remove(path);
    }
    writeNewFile({ path, content: Buffer.from(`${process.pid}\n`) }, systemEffects);
    try {
      return action();
    } finally {
      systemFiles.remove(path);
    }
  }

  #newGeneration(kind: AuthorityKind, state: AuthorityState, days?: number): KeyedCertificate {
    const identity = { kind, cluster: this.cluster, generation: state.latest };
    const { certificate, key } = createAuthority(
      identity,
      { nowMs: Date.now(), days },
      state.permittedHosts,
    );
    if (this.#passphrase === undefined) return { certificate, key };
    const sealed = sealKey(key, this.#passphrase);
    this.#unsealed.set(sealed, key);
    return { certificate, key: sealed };
  }

  /** Replaces unused files that an interrupted command left, but never a key that was used. */
  #writeGeneration(kind: AuthorityKind, generation: number, ca: KeyedCertificate): void {
    const keyPath = this.generationPath(kind, generation, 'key');
    // Consult the trust file and the inventory, because the state file may be an old copy.
    const trust = exists(this.trustPath(kind)) ? readText(this.trustPath(kind)) : '';
    const isUsed = [
      ...parseCertificates(trust).map(({ subject }) => builtInAuthorityOf(subject)),
      ...this.issued.read(),
    ].some((one) => one?.kind === kind && one.generation === generation);
    if (isUsed && exists(keyPath)) {
      throw new CodedError(
        'already_exists',
        `${keyPath} has been used but is not listed in authority.json`,
        { hint: 'restore authority.json, or the whole directory, from the latest backup' },
      );
    }
    const path = this.generationPath(kind, generation, 'crt');
    replaceFiles(
      [
        { path: keyPath, content: Buffer.from(ca.key) },
        { path, content: Buffer.from(ca.certificate), mode: publicFileMode },
      ],
      systemFiles,
    );
  }
}

const statePath = (directory: string): string => join(directory, 'authority.json');

/** Stricter than for a node's keys: no group may have access, and a symbolic link is refused. */
const requireOwnerOnly = (path: string): void => {
  if (((systemFiles.status(path)?.mode ?? 0) & 0o077) === 0) return;
  throw new CodedError('file_permissions', `${path} is accessible to other users, or is a link`, {
    hint: `run \`chmod go= ${path}\`; replace the CA if its key may have been read`,
  });
};

const isState = (state: AuthorityState | undefined): boolean =>
  state === undefined ||
  (Number.isSafeInteger(state.latest) &&
    state.trusted.length <= 2 &&
    state.trusted.includes(state.issuing) &&
    state.trusted.every((generation) => generation >= 1 && generation <= state.latest));

const readStateFile = (directory: string): StateFile | undefined => {
  requireOwnerOnly(directory);
  const path = statePath(directory);
  if (!exists(path)) return undefined;
  const text = readPrivateText(path, systemFiles);
  try {
    const file: StateFile & { version: unknown } = JSON.parse(text);
    const isValid = typeof file.cluster === 'string' && isState(file.peer) && isState(file.client);
    if (isValid && file.version === version) return file;
  } catch {
    // Reported below.
  }
  throw new CodedError('config_invalid', `${path} is corrupt or has an unsupported version`, {
    hint: 'restore the file from a backup',
  });
};
