// Decides which users a node enforces, and passes them to its API servers (docs/guides/users.md).
//
// A node follows its auth file until the cluster record holds users. From then on it follows the
// committed record and keeps the file as a copy. The record is part of the log and of every
// snapshot, so returning and joining nodes need no further mechanism. A copy that was edited is
// never overwritten: it stays, with an alarm, until it is applied, reverted or deleted.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { singleFlight } from '#base/io/single-flight.ts';
import { pollUntil, withTimeout } from '#base/io/timers.ts';
import { type AtomicWrite, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { NodeConfig } from '#config/config.ts';
import { readPrivateText, readPublicText } from '#config/data-directory/node-files.ts';
import { replicatedUsersMarker, type UsersChange, type UsersChanged } from '#protocol/admin-rpc.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import type { AuditLog } from '#security/audit/audit-log.ts';
import {
  type AuthFileRules,
  endsWork,
  parseAuthFile,
  removedUsers,
  restrictAnonymous,
  usersDigest,
} from '#security/auth/auth-file.ts';
import {
  AuthFileWatcher,
  failedReload,
  type UsersReply,
} from '#security/auth/auth-file-watcher.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { RaftNode } from './raft-node.ts';

/** The limit of the auth file, which must be able to hold a copy. */
const textBytesMax = 1024 * 1024;
const compareIntervalMs = 2000;
/** A change takes a moment to reach every node, so only a lasting difference raises the alarm. */
const differingRoundsMin = 3;
/** A tool that distributes files takes longer. A kubelet needs up to 90 s to update a Secret. */
const differingFileRoundsMin = 120_000 / compareIntervalMs;
const callTimeoutMs = 2000;
/** How long a change waits for connected members to enforce it. */
const confirmTimeoutMs = 5000;
/** How long that confirmation waits for the auth file. The users are in force before. */
const fileUpdateMs = 2000;

export interface NodeUsersOptions {
  readonly config: Pick<NodeConfig, 'auth' | 'node'>;
  readonly rules: AuthFileRules;
  readonly effects: NodeEffects;
  readonly log: Logger;
  readonly audit: AuditLog;
  readonly node: Pick<
    RaftNode,
    | 'identity'
    | 'raft'
    | 'members'
    | 'membership'
    | 'peers'
    | 'transactions'
    | 'alarms'
    | 'outsideFiles'
  >;
}

export class NodeUsers {
  readonly #options: NodeUsersOptions;
  readonly #file: AuthFileWatcher;
  /** Holds the digest that the auth file had when it was last known not to be edited. */
  readonly #markerPath: string;
  #apiServers: ApiServers | undefined;
  /** The committed users. Undefined while this node follows its file. */
  #replicated: string | undefined;
  /** The digest of the users that the API servers have acknowledged. */
  #digest: string;
  #differingRounds = 0;
  #timer: NodeJS.Timeout | undefined;

  /** @throws CodedError `config_invalid`, `file_permissions`, `auth_file_invalid` */
  constructor(options: NodeUsersOptions) {
    const { config, log, node } = options;
    this.#options = options;
    this.#markerPath = join(config.node.data, replicatedUsersMarker);
    this.#file = new AuthFileWatcher({
      path: config.auth.file,
      files: node.outsideFiles.auth,
      read: () => readPrivateText(config.auth.file, node.outsideFiles.auth),
      apply: (text) => this.#applyFile(text),
      onReloaded: (reason, reply, requestId) => {
        this.#record(reason, reply, requestId);
        if (this.#replicated !== undefined) void this.#updateFile();
      },
      log,
    });
    if (config.auth.source === 'cluster') this.#replicated = node.members.committed.users;
    else if (this.#readMarker() !== undefined) this.#leaveReplicatedUsers();
    this.#digest = usersDigest(this.#replicated ?? this.#file.text);
  }

  /**
   * The users in force, as the text of an auth file. Replicated users must never be refused, or a
   * revocation would be lost. Anonymous access that this node does not allow is removed instead.
   */
  get text(): string {
    if (this.#replicated === undefined) return this.#file.text;
    return restrictAnonymous(this.#replicated, this.#options.rules);
  }

  /** Starts following changes. Call it before the API servers learn that the node is ready. */
  attach(apiServers: ApiServers): void {
    this.#apiServers = apiServers;
    this.#options.node.peers.calls.serve(peerCalls.usersDigest, () => this.#digest);
    this.#file.watch();
    this.#timer = setInterval(() => void this.#compare(), compareIntervalMs).unref();
    if (this.#options.config.auth.source === 'file') return;
    if (this.#replicated !== undefined) {
      if (this.#isEdited(this.#file.text)) void this.reload('start');
      else void this.#updateFile();
    }
    this.#options.node.members.on('commit', () => void this.#applyCommitted());
    void this.#applyCommitted();
  }

  /** Reads the auth file now. */
  reload(reason: string, requestId?: string): Promise<UsersReply> {
    return this.#file.reload(reason, requestId);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#file.close();
  }

  /** The users in force, as the text of an auth file; undefined with `auth.source: file`. */
  async textToEdit(): Promise<string | undefined> {
    if (this.#options.config.auth.source === 'file') return undefined;
    // The first change overwrites the file, so it must include an edit made a moment ago.
    if (this.#replicated === undefined) await this.reload('stockade user');
    return this.#replicated ?? this.#file.text;
  }

  /** Replaces the users of the cluster. @throws CodedError `users_changed` if `basedOn` is stale */
  async replace({ text, basedOn }: UsersChange): Promise<UsersChanged> {
    const { node, rules, effects } = this.#options;
    if (Buffer.byteLength(text) > textBytesMax) {
      throw new CodedError('auth_file_invalid', `the users exceed ${textBytesMax} bytes`, {
        hint: 'Remove unused users and expired tokens.',
      });
    }
    parseAuthFile(text, { ...rules, plaintextPasswords: false });
    if (basedOn !== undefined && this.#replicated === undefined) await this.#requireSameFiles();
    await node.membership.request({
      type: 'users',
      text,
      ...(basedOn !== undefined && { basedOn }),
      fileDigest: usersDigest(this.#file.text),
      ...(this.#replicated === undefined && { removedFromFile: removedUsers(this.text, text) }),
    });
    let unconfirmed: string[] = [];
    const isEnforced = async (): Promise<boolean> => {
      // A later change includes this one.
      const expectedDigest = usersDigest(node.members.committed.users ?? text);
      const { differing, unreachable } = await this.#compareDigests(expectedDigest);
      unconfirmed = [...differing, ...unreachable];
      return differing.length === 0;
    };
    await pollUntil(isEnforced, confirmTimeoutMs, effects.clock);
    return { unconfirmed };
  }

  /** Replicating an outdated file would restore credentials that other nodes have revoked. */
  async #requireSameFiles(): Promise<void> {
    let differing: string[] = [];
    const areSame = async (): Promise<boolean> => {
      ({ differing } = await this.#compareDigests(this.#digest));
      return differing.length === 0 || this.#replicated !== undefined;
    };
    if (await pollUntil(areSame, confirmTimeoutMs, this.#options.effects.clock)) return;
    throw new CodedError('not_ready', `the auth file differs on ${differing.join(', ')}`, {
      hint: 'Choose the file for the whole cluster first: stockade user apply FILE',
    });
  }

  /**
   * Sends the users synchronously with the commit. The API servers therefore have them before they
   * learn, over the same channel, that the node has caught up and is ready.
   */
  async #applyCommitted(): Promise<void> {
    const { node, log } = this.#options;
    const { users } = node.members.committed;
    if (users === undefined || users === this.#replicated) return;
    try {
      const digest = usersDigest(users);
      this.#replicated = users;
      const reply = await this.#send(this.text);
      this.#record('replicated', reply);
      if (users !== this.#replicated) return;
      // The digest confirms the change to a command, whose user may look at the file next.
      await withTimeout(this.#updateFile(), fileUpdateMs, undefined);
      if (users !== this.#replicated) return;
      this.#digest = digest;
      log.info('the replicated users changed');
    } catch (error) {
      log.error({ err: error }, 'the replicated users are invalid; run stockade user apply FILE');
    }
  }

  async #applyFile(text: string): Promise<UsersReply> {
    const { rules } = this.#options;
    parseAuthFile(text, rules);
    if (this.#replicated === undefined) {
      const reply = await this.#send(text);
      if (reply.kind === 'reloaded') this.#digest = usersDigest(text);
      return reply;
    }
    if (!this.#isEdited(text)) return this.#send(this.text);
    throw new CodedError('auth_file_invalid', this.#raiseIgnored());
  }

  /** Raises the alarm of an edited file, and returns its message. */
  #raiseIgnored(): string {
    const { node, config } = this.#options;
    const message = `users are replicated, so edits of the auth file take effect only with: stockade user apply ${config.auth.file}. To discard them, delete the file`;
    node.alarms.raise('auth_file_ignored', message);
    return message;
  }

  async #send(text: string): Promise<UsersReply> {
    const reply = await this.#apiServers?.replaceUsers(text).catch(failedReload);
    return reply ?? { kind: 'kept', code: 'not_ready', message: 'the node is starting' };
  }

  /**
   * Whether someone has edited the auth file. A file that is only behind the replicated users, for
   * example because it is read-only, does not count as edited.
   */
  #isEdited(fileText: string): boolean {
    const digest = tryDigest(fileText);
    return digest !== usersDigest(this.text) && digest !== this.#uneditedDigest;
  }

  /**
   * The digest that the auth file has if nobody has edited it. Until this node has first updated
   * the file, there is no marker, and that is the digest of the text which the node last loaded.
   */
  get #uneditedDigest(): string {
    return this.#readMarker() ?? usersDigest(this.#file.text);
  }

  /** Keeps the auth file current, so that editing and applying it restores nothing revoked. */
  readonly #updateFile = singleFlight(async (): Promise<void> => {
    const { config, node, effects } = this.#options;
    const files = node.outsideFiles.auth;
    // The last poll may have missed an edit.
    await files.load();
    const { text } = this;
    const found = this.#readFile();
    let digest = this.#uneditedDigest;
    if (found !== undefined && this.#isEdited(found)) this.#raiseIgnored();
    else {
      const isCurrent =
        (found !== undefined && usersDigest(found) === usersDigest(text)) ||
        (await this.#tryWrite(config.auth.file, text, (file) => files.write(file)));
      if (isCurrent) digest = usersDigest(text);
      node.alarms.clear('auth_file_ignored');
    }
    if (digest === this.#readMarker()) return;
    await this.#tryWrite(this.#markerPath, digest, (file) => writeFileAtomically(file, effects));
  });

  /** The auth file, whatever its mode. Undefined if it is missing, and empty if unreadable. */
  #readFile(): string | undefined {
    const path = this.#options.config.auth.file;
    const files = this.#options.node.outsideFiles.auth;
    try {
      return files.status(path) && readPublicText(path, files);
    } catch {
      return '';
    }
  }

  /** With `auth.source: file`, the copy is in force again. An edited one has missed changes. */
  #leaveReplicatedUsers(): void {
    const { config, effects, log, node } = this.#options;
    const { users } = node.members.committed;
    if (users !== undefined && usersDigest(users) !== this.#readMarker()) {
      const message =
        'the auth file lacks changes of the replicated users, and may have credentials that were revoked';
      log.warn({ path: config.auth.file }, message);
    }
    effects.files.remove(this.#markerPath);
  }

  async #tryWrite(
    path: string,
    content: string,
    write: (file: AtomicWrite) => unknown,
  ): Promise<boolean> {
    const { log } = this.#options;
    try {
      await write({ path, content });
      return true;
    } catch (error) {
      log.warn(
        { path, err: error },
        'cannot update this file; stockade user export prints the current users',
      );
      return false;
    }
  }

  #readMarker(): string | undefined {
    const { files } = this.#options.effects;
    return files.status(this.#markerPath) && readPrivateText(this.#markerPath, files);
  }

  #record(reason: string, reply: UsersReply, requestId?: string): void {
    const { audit, node } = this.#options;
    audit.record([
      { ...reloadEvent(reason, reply), ...(requestId === undefined ? {} : { requestId }) },
    ]);
    if (reply.kind === 'reloaded')
      node.transactions.rollBackIf((user, credential) => endsWork(reply.reload, user, credential));
  }

  /** The leader compares its users with every member's, and the others with the leader's. */
  async #compare(): Promise<void> {
    const { node, config } = this.#options;
    const { role, leader } = node.raft.softState;
    if (leader === undefined) return;
    const names = role === 'leader' ? undefined : [leader];
    const { differing } = await this.#compareDigests(this.#digest, names);
    this.#differingRounds = differing.length === 0 ? 0 : this.#differingRounds + 1;
    if (differing.length === 0) node.alarms.clear('users_differ');
    const roundsMin = config.auth.source === 'file' ? differingFileRoundsMin : differingRoundsMin;
    if (this.#differingRounds < roundsMin) return;
    node.alarms.raise(
      'users_differ',
      `the users of this node differ from those of ${differing.join(', ')}: give all nodes the same auth file and auth.source, or run stockade user apply FILE`,
    );
  }

  async #compareDigests(
    expectedDigest: string,
    names: readonly string[] = this.#options.node.members.all.map(({ name }) => name),
  ): Promise<{ differing: string[]; unreachable: string[] }> {
    const { identity, peers } = this.#options.node;
    const digestOf = async (name: string): Promise<string | undefined> =>
      name === identity.name
        ? this.#digest
        : peers.calls.tryCall(name, peerCalls.usersDigest, null, callTimeoutMs);
    const digests = await Promise.all(names.map(digestOf));
    return {
      differing: names.filter(
        (_name, index) => (digests[index] ?? expectedDigest) !== expectedDigest,
      ),
      unreachable: names.filter((_name, index) => digests[index] === undefined),
    };
  }
}

/** Undefined for an invalid file. */
const tryDigest = (text: string): string | undefined => {
  try {
    return usersDigest(text);
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
};

/** Limits the names listed per kind of change, since a file can have thousands of users. */
const namesMax = 100;

const reloadEvent = (action: string, reply: UsersReply): AuditEvent => {
  if (reply.kind === 'kept') {
    return { event: 'users', action, code: reply.code, detail: reply.message };
  }
  const parts = Object.entries(reply.reload).flatMap(([change, names]) => {
    const suffix = names.length > namesMax ? ` and ${names.length - namesMax} more` : '';
    return names.length === 0 ? [] : [`${change}: ${names.slice(0, namesMax).join(', ')}${suffix}`];
  });
  return { event: 'users', action, ...(parts.length === 0 ? {} : { detail: parts.join('; ') }) };
};
