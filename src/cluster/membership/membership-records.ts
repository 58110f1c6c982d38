// Pure transformations of the cluster record, including the rules for who may become a member.
// Error messages are shown to the operator.

import { CodedError } from '#base/errors.ts';
import { clockSkewMsMax } from '#base/io/clock.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { tokenTtlMsMax } from '#cluster/limits.ts';
import type { ChangeOf } from '#cluster/peers/cluster-change.ts';
import { deniedMax, grantsMax, tombstonesMax } from '#protocol/cluster-record-codec.ts';
import {
  type ClusterRecord,
  type DeniedRecord,
  firstStoreIdOf,
  type GrantRecord,
  isUserDenial,
  type MemberRecord,
  removalMark,
  userDenialName,
} from '#protocol/member.ts';
import { removedUsers, userNamesIn, usersDigest } from '#security/auth/auth-file.ts';
import { isNameDenied } from './denied-members.ts';

/**
 * Grants are kept this long after expiry, so that errors can distinguish them from unknown ones.
 */
const grantRetentionMs = 24 * 3_600_000;

const byName = (a: { readonly name: string }, b: { readonly name: string }): number =>
  a.name < b.name ? -1 : 1;

const memberOf = (record: ClusterRecord, name: string): MemberRecord | undefined =>
  record.members.find((member) => member.name === name);

/**
 * Adds grants. A new grant replaces an unused one for the same name.
 * @throws CodedError `already_exists` for a member's name, `queue_full` above `grantsMax`
 */
export const withGrants = (
  record: ClusterRecord,
  newGrants: readonly GrantRecord[],
  nowMs: number,
): ClusterRecord => {
  const existing = newGrants.find(({ name }) => memberOf(record, name) !== undefined);
  if (existing !== undefined) {
    throw new CodedError('already_exists', `${existing.name} is already a member`, {
      hint:
        'If its directory is still there, start it: stockade run --config DIRECTORY/node.yaml. ' +
        `Only if its disk is lost, remove it first: stockade remove ${existing.name}. A new machine takes a name of its own.`,
    });
  }
  const retainedGrants = record.grants.filter(
    ({ name, usedMs, expiresMs }) =>
      expiresMs + grantRetentionMs > nowMs &&
      (usedMs !== 0 || newGrants.every((grant) => grant.name !== name)),
  );
  const grants = [...retainedGrants, ...newGrants];
  if (grants.length > grantsMax) {
    throw new CodedError('queue_full', `the cluster stores at most ${grantsMax} join tokens`, {
      hint: 'Wait until some are a day old, or admit fewer nodes at a time.',
    });
  }
  return { ...record, grants };
};

/** The time and source of a join request. */
export interface JoinOrigin {
  readonly nowMs: number;
  /** ip:port */
  readonly from: string;
}

const formatMinutes = (ms: number): string => {
  const minutes = Math.max(1, Math.round(ms / 60_000));
  return minutes === 1 ? 'a minute' : `${minutes} minutes`;
};

const permissionDenied = (message: string, hint: string): CodedError =>
  new CodedError('permission_denied', message, { hint });

/**
 * Adds a member and marks its grant as used. Repeating it with the same key and store ID changes
 * nothing, so a node can retry after a lost response.
 * @param publicKey identifies the grant that signed the request
 * @throws CodedError `permission_denied` for an unusable grant, a denied name, or a key or store ID
 *   that was used before; `already_exists` if the name is taken
 */
export const withMember = (
  record: ClusterRecord,
  publicKey: string,
  joiningNode: MemberRecord,
  { nowMs, from }: JoinOrigin,
): ClusterRecord => {
  const { name, storeId, keyPin } = joiningNode;
  const grant = record.grants.find((candidate) => candidate.publicKey === publicKey);
  const newTokenHint = `Create a new token on the machine with the CA key: stockade admit ${name}`;
  if (grant === undefined) {
    throw permissionDenied(
      `the token for ${name} is not known to this cluster; it may have been replaced`,
      newTokenHint,
    );
  }
  if (grant.name !== name) {
    throw permissionDenied(`the token is for ${grant.name}, not for ${name}`, newTokenHint);
  }
  if (isNameDenied(record.denied, name)) {
    throw permissionDenied(
      `${name} is denied in this cluster`,
      `To allow it again, run: stockade deny --lift ${name}`,
    );
  }
  const member = memberOf(record, name);
  if (grant.usedMs !== 0) {
    if (member?.storeId === storeId && member.keyPin === keyPin) return record;
    const usedAt = new Date(grant.usedMs).toISOString();
    throw permissionDenied(
      `the token for ${name} has been used, at ${usedAt} from ${grant.usedFrom}`,
      `If that was not you, remove the intruder: stockade remove ${name}. ${newTokenHint}`,
    );
  }
  if (nowMs > grant.expiresMs) {
    const elapsed = formatMinutes(nowMs - grant.expiresMs);
    throw permissionDenied(`the token for ${name} expired ${elapsed} ago`, newTokenHint);
  }
  if (grant.expiresMs - nowMs > tokenTtlMsMax + clockSkewMsMax) {
    throw permissionDenied(
      `the leader's clock was set back after the token for ${name} was created`,
      newTokenHint,
    );
  }
  if (member !== undefined) {
    throw new CodedError('already_exists', `${name} is already a member`, {
      hint: `Remove the other one first: stockade remove ${name}`,
    });
  }
  // Otherwise removing the new node would also ban the member whose identity it copied.
  if (record.members.some((other) => other.storeId === storeId || other.keyPin === keyPin)) {
    throw permissionDenied(
      `the disk or the key of ${name} is another member's`,
      'Join with an empty directory, not a copy from another node.',
    );
  }
  const wasRemoved = record.tombstones.some(
    (tombstone) => tombstone.storeId === storeId || tombstone.keyPin === keyPin,
  );
  if (wasRemoved) {
    throw permissionDenied(
      `the disk or the key of ${name} belongs to a node that was removed`,
      'Join with an empty directory and a new peer key.',
    );
  }
  const newMember = grant.readReplica ? { ...joiningNode, readReplica: true } : joiningNode;
  return {
    ...record,
    firstStoreId: firstStoreIdOf(record),
    members: [...record.members, newMember].sort(byName),
    grants: record.grants.map((candidateGrant) =>
      candidateGrant === grant ? { ...grant, usedMs: nowMs, usedFrom: from } : candidateGrant,
    ),
  };
};

const unknownMember = (record: ClusterRecord, name: string): CodedError =>
  new CodedError('not_found', `there is no member ${name}`, {
    hint: `The members are ${record.members.map((other) => other.name).join(', ')}.`,
  });

/**
 * Clears a member's read replica flag.
 * @throws CodedError `not_found`
 */
export const asVoter = (record: ClusterRecord, name: string): ClusterRecord => {
  const member = memberOf(record, name);
  if (member === undefined) throw unknownMember(record, name);
  const { readReplica: _readReplica, ...voter } = member;
  return {
    ...record,
    members: record.members.map((other) => (other === member ? voter : other)),
  };
};

/** Recorded addresses are dialed and returned to clients, so they must be well formed. */
export const areValidAddresses = (peerAddress: string, apiUrl: string): boolean => {
  const api = /^https:\/\/(.+)$/.exec(apiUrl)?.[1] ?? '';
  return parseHostPort(peerAddress) !== undefined && parseHostPort(api) !== undefined;
};

/**
 * Updates a member's addresses. Returns the same object if they are unchanged.
 * @throws CodedError `not_found`
 */
export const withAddresses = (
  record: ClusterRecord,
  name: string,
  { peerAddress, apiUrl }: Pick<MemberRecord, 'peerAddress' | 'apiUrl'>,
): ClusterRecord => {
  const member = memberOf(record, name);
  if (member === undefined) throw unknownMember(record, name);
  if (member.peerAddress === peerAddress && member.apiUrl === apiUrl) return record;
  const moved = { ...member, peerAddress, apiUrl };
  return {
    ...record,
    members: record.members.map((other) => (other === member ? moved : other)),
  };
};

/**
 * Records a member's new key. Returns the same object if it is on record already.
 * @param signers the pins of the keys that signed for it, directly or through their successors
 * @throws CodedError `not_found`, `permission_denied`
 */
export const withKey = (
  record: ClusterRecord,
  name: string,
  keyPin: string,
  signers: readonly string[],
): ClusterRecord => {
  const member = memberOf(record, name);
  if (member === undefined) throw unknownMember(record, name);
  if (member.keyPin === keyPin) return record;
  // The new key must sign too, or a member could claim another's key and ban it by leaving.
  if (!signers.includes(member.keyPin) || !signers.includes(keyPin)) {
    throw permissionDenied(
      `the new key of ${name} is not signed by the key on record`,
      'Start the node with its previous key, and replace the key while it runs.',
    );
  }
  if ([...record.members, ...record.tombstones].some((other) => other.keyPin === keyPin)) {
    throw permissionDenied(
      `the new key of ${name} belongs to another node`,
      'Give each node its own.',
    );
  }
  return {
    ...record,
    members: record.members.map((other) => (other === member ? { ...member, keyPin } : other)),
  };
};

/**
 * Removes a member and adds a tombstone for its store ID and key.
 * @throws CodedError `not_found`
 */
export const withoutMember = (record: ClusterRecord, name: string): ClusterRecord => {
  const member = memberOf(record, name);
  if (member === undefined) throw unknownMember(record, name);
  const { storeId, keyPin } = member;
  const tombstones = [...record.tombstones, { name, storeId, keyPin }];
  return {
    ...record,
    firstStoreId: firstStoreIdOf(record),
    members: record.members.filter((other) => other !== member),
    tombstones: tombstones.slice(-tombstonesMax),
  };
};

/** The subject of a denial: a node, a user, or a certificate's serial number and issuer. */
export type DenyTarget = Pick<DeniedRecord, 'name' | 'serial' | 'issuer' | 'keyPin'>;

const isCoveredBy = (a: DenyTarget, b: DenyTarget): boolean =>
  a.name === b.name && a.serial === b.serial && (a.issuer === b.issuer || b.issuer === '');

/** Whether the name belongs to a member or to an unused grant. */
const isMemberOrInvited = (record: ClusterRecord, name: string): boolean =>
  memberOf(record, name) !== undefined ||
  record.grants.some((grant) => grant.name === name && grant.usedMs === 0);

/** A user's cutoff only moves forward, even if the clocks were set back. */
const nextCutoffMs = (previous: DeniedRecord | undefined, nowMs: number): number =>
  Math.max(nowMs, (previous?.deniedMs ?? 0) + 1);

/**
 * The entries that make room for an operator's, in the order in which they do. One whose name is in
 * use again goes last, because dropping it lets the former user's certificates in at once.
 */
const removalEntries = ({ users = '[]' }: ClusterRecord, denied: readonly DeniedRecord[]) => {
  const inUse = new Set(userNamesIn(users).map(userDenialName));
  return denied
    .filter(({ issuer }) => issuer === removalMark)
    .sort((a, b) => Number(inUse.has(a.name)) - Number(inUse.has(b.name)));
};

/**
 * Adds deny-list entries. An existing one stays as it is, except that a user's gets a later time. A
 * full list drops entries of removed users, and no others.
 * @throws CodedError `not_found` for an unknown node, `queue_full` above `deniedMax`
 */
export const withDenied = (
  record: ClusterRecord,
  targets: readonly DenyTarget[],
  { reason, nowMs }: { readonly reason: string; readonly nowMs: number },
): ClusterRecord => {
  const users = new Set(targets.filter(isUserDenial).map(({ name }) => name));
  const others = targets.filter(
    (target) =>
      !isUserDenial(target) && !record.denied.some((denial) => isCoveredBy(target, denial)),
  );
  if (users.size + others.length === 0) return record;
  const unknown = others.find(({ name }) => name !== '' && !isMemberOrInvited(record, name));
  if (unknown !== undefined) throw unknownMember(record, unknown.name);
  const denied = [
    ...record.denied.filter(({ name }) => !users.has(name)),
    ...others.map((target) => ({ ...target, deniedMs: nowMs, reason })),
    ...Array.from(users, (name) => {
      const previous = record.denied.find((denial) => denial.name === name);
      return { name, serial: '', issuer: '', deniedMs: nextCutoffMs(previous, nowMs), reason };
    }),
  ];
  const excess = denied.length - deniedMax;
  if (excess <= 0) return { ...record, denied };
  const dropped = removalEntries(record, denied).slice(0, excess);
  if (dropped.length < excess) {
    throw new CodedError('queue_full', `the cluster stores at most ${deniedMax} denials`, {
      hint: 'Nothing was denied. Lift the entries of certificates that have expired: see stockade deny --list',
    });
  }
  return { ...record, denied: denied.filter((denial) => !dropped.includes(denial)) };
};

/** Denies the certificates of removed users, as far as the list has room. */
const withRemovals = (denied: readonly DeniedRecord[], users: readonly string[], nowMs: number) => {
  const next = [...denied];
  for (const name of users.map(userDenialName)) {
    const at = next.findIndex((denial) => denial.name === name);
    const [previous] = at < 0 ? [] : next.splice(at, 1);
    const entry = previous ?? { name, serial: '', issuer: removalMark, reason: 'user removed' };
    if (next.length < deniedMax) next.push({ ...entry, deniedMs: nextCutoffMs(previous, nowMs) });
  }
  return next;
};

/** Lifts denials. @throws CodedError `not_found` when one of them is not denied */
export const withoutDenied = (
  record: ClusterRecord,
  targets: readonly DenyTarget[],
): ClusterRecord => {
  const matches = (denial: DeniedRecord, { name, serial }: DenyTarget): boolean =>
    denial.name === name && denial.serial === serial;
  const unknown = targets.find(
    (target) => !record.denied.some((denial) => matches(denial, target)),
  );
  if (unknown !== undefined) {
    throw new CodedError('not_found', `${unknown.name || unknown.serial} is not denied`, {
      hint: 'List the entries with: stockade deny --list',
    });
  }
  return {
    ...record,
    denied: record.denied.filter((denial) => !targets.some((target) => matches(denial, target))),
  };
};

/**
 * Replaces the users. The certificates of those that are gone are denied, so that they cannot log
 * in as a later user of the same name.
 * @throws CodedError `users_changed` if the change is based on other users
 */
export const withUsers = (
  record: ClusterRecord,
  { text, basedOn, fileDigest, removedFromFile = [] }: ChangeOf<'users'>,
  nowMs: number,
): ClusterRecord => {
  if (record.users === text) return record;
  const digest = record.users === undefined ? fileDigest : usersDigest(record.users);
  if (basedOn !== undefined && basedOn !== digest) {
    throw new CodedError('users_changed', 'another command changed the users meanwhile', {
      hint: 'Nothing was changed. Run the command again.',
    });
  }
  const removed = record.users === undefined ? removedFromFile : removedUsers(record.users, text);
  return { ...record, users: text, denied: withRemovals(record.denied, removed, nowMs) };
};
