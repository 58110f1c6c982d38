// Encodes and decodes Raft messages (src/protocol/peer.proto). Decoding checks every structural
// assumption of the Raft core, so that a malformed message cannot violate an invariant. Entry data
// is a view into the frame.

import { unreachable } from '#invariant.ts';
import { WireReader, WireWriter, wireType } from '#protocol/wire.ts';
import type { Membership } from '#raft/membership.ts';
import type { Append, AppendReply, Message, Snapshot } from '#raft/message.ts';
import {
  type Entry,
  type EntryKind,
  type LogIndex,
  logIndex,
  type NodeId,
  nodeId,
  type Term,
  term,
} from '#raft/types.ts';
import { messageFrameKind } from './frame-kind.ts';
import { appendEntriesMax, membersMax } from './limits.ts';
import {
  type Decoded,
  decodeError,
  decodeNodeName,
  type FieldType,
  tryDecode,
  WireFields,
} from './wire-fields.ts';

const entryKinds: readonly EntryKind[] = ['command', 'configuration', 'barrier'];

const empty = Buffer.alloc(0);

const writer = new WireWriter();

const writeNumber = (field: number, value: number): void => {
  if (value !== 0) writer.varintField(field, value);
};

const writeFlag = (field: number, value: boolean): void => {
  if (value) writer.varintField(field, 1);
};

const encodeEntries = (entries: readonly Entry[]): void => {
  for (const entry of entries) {
    const start = writer.begin(7);
    writeNumber(1, entry.term);
    writeNumber(2, entryKinds.indexOf(entry.kind));
    if (entry.data.length > 0) writer.bytesField(3, entry.data);
    writer.end(start);
  }
};

const encodeMembership = (field: number, membership: Membership): void => {
  const start = writer.begin(field);
  for (const name of membership.voters) writer.stringField(1, name);
  for (const name of membership.votersOutgoing) writer.stringField(2, name);
  for (const name of membership.learners) writer.stringField(3, name);
  for (const name of membership.learnersNext) writer.stringField(4, name);
  writeFlag(5, membership.autoLeave);
  writer.end(start);
};

const encodeAppendReply = (message: AppendReply): void => {
  writeFlag(4, message.accepted);
  if (message.accepted) {
    writeNumber(5, message.matchIndex);
    return;
  }
  writeNumber(6, message.rejectedIndex);
  writeNumber(7, message.hintIndex);
  writeNumber(8, message.hintTerm);
  writeNumber(9, message.lastIndex);
};

/** The payload of the frame of kind `messageFrameKind[message.kind]`. */
export const encodeMessage = (message: Message): Buffer => {
  writer.stringField(1, message.from);
  writer.stringField(2, message.to);
  writeNumber(3, message.term);
  switch (message.kind) {
    case 'append':
      writeNumber(4, message.prevIndex);
      writeNumber(5, message.prevTerm);
      writeNumber(6, message.commitIndex);
      encodeEntries(message.entries);
      break;
    case 'append-reply':
      encodeAppendReply(message);
      break;
    case 'vote-request':
      writeFlag(4, message.preVote);
      writeFlag(5, message.transfer);
      writeNumber(6, message.lastIndex);
      writeNumber(7, message.lastTerm);
      break;
    case 'vote-reply':
      writeFlag(4, message.preVote);
      writeFlag(5, message.granted);
      break;
    case 'heartbeat':
      writeNumber(4, message.commitIndex);
      writeNumber(5, message.readContext);
      writeNumber(6, message.leaderCommitIndex ?? 0);
      break;
    case 'heartbeat-reply':
      writeNumber(4, message.readContext);
      if (message.note !== undefined) writer.bytesField(5, message.note);
      break;
    case 'snapshot':
      writeNumber(4, message.index);
      writeNumber(5, message.indexTerm);
      encodeMembership(6, message.membership);
      break;
    case 'timeout-now':
      break;
    default:
      unreachable(message);
  }
  return writer.finish();
};

const fieldTypes = (
  varints: readonly number[],
  rest: Readonly<Record<number, FieldType>> = {},
): Readonly<Record<number, FieldType>> => ({
  1: 'bytes',
  2: 'bytes',
  3: 'varint',
  ...Object.fromEntries(varints.map((field) => [field, 'varint' as const])),
  ...rest,
});

const appendTypes = fieldTypes([4, 5, 6], { 7: 'repeated' });
const appendReplyTypes = fieldTypes([4, 5, 6, 7, 8, 9]);
const voteRequestTypes = fieldTypes([4, 5, 6, 7]);
const voteReplyTypes = fieldTypes([4, 5]);
const heartbeatTypes = fieldTypes([4, 5, 6]);
const heartbeatReplyTypes = fieldTypes([4], { 5: 'bytes' });
const snapshotTypes = fieldTypes([4, 5], { 6: 'bytes' });
const timeoutNowTypes = fieldTypes([]);
const membershipTypes: Readonly<Record<number, FieldType>> = {
  1: 'repeated',
  2: 'repeated',
  3: 'repeated',
  4: 'repeated',
  5: 'varint',
};

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
}

const envelopeOf = (fields: WireFields): Envelope => ({
  from: nodeId(fields.nodeName(1)),
  to: nodeId(fields.nodeName(2)),
  term: term(fields.varint(3)),
});

/** For messages from a leader or candidate, whose term cannot be 0. */
const envelopeWithTerm = (fields: WireFields): Envelope => {
  const envelope = envelopeOf(fields);
  if (envelope.term === 0) throw decodeError('term 0 has no leader and no election');
  return envelope;
};

const indexOf = (fields: WireFields, field: number): LogIndex => logIndex(fields.varint(field));
const termOf = (fields: WireFields, field: number): Term => term(fields.varint(field));

/** Index 0, and only index 0, has term 0. */
const requirePosition = (index: number, entryTerm: number, latestTerm: number): void => {
  if ((index === 0) !== (entryTerm === 0))
    throw decodeError(`index ${index} with term ${entryTerm}`);
  if (entryTerm > latestTerm)
    throw decodeError(`a log of term ${entryTerm} in a message of term ${latestTerm}`);
};

/** Avoids {@link WireFields} for speed: one append can contain thousands of entries. */
const decodeEntry = (bytes: Buffer, index: number): Entry => {
  const reader = new WireReader(bytes);
  let entryTerm = 0;
  let kindNumber = 0;
  let data: Buffer | undefined;
  let previousTag = 0;
  while (!reader.done) {
    const tag = reader.tag();
    if (tag <= previousTag) throw decodeError('an entry with unordered or duplicate fields');
    previousTag = tag;
    if (tag === 8 + wireType.varint) entryTerm = reader.varint();
    else if (tag === 16 + wireType.varint) kindNumber = reader.varint();
    else if (tag === 24 + wireType.bytes) data = reader.bytes();
    else throw decodeError(`an entry with tag ${tag}`);
  }
  const kind = entryKinds[kindNumber];
  if (kind === undefined) throw decodeError(`entry kind ${kindNumber}`);
  return { index: logIndex(index), term: term(entryTerm), kind, data: data ?? empty };
};

const decodeAppend = (payload: Buffer): Append => {
  const fields = new WireFields(payload, appendTypes, appendEntriesMax);
  const envelope = envelopeWithTerm(fields);
  const prevIndex = indexOf(fields, 4);
  const prevTerm = termOf(fields, 5);
  requirePosition(prevIndex, prevTerm, envelope.term);
  const parts = fields.repeated(7);
  if (!Number.isSafeInteger(prevIndex + parts.length))
    throw decodeError('entries beyond index 2^53 - 1');
  let latestTerm: number = Math.max(prevTerm, 1);
  const entries = parts.map((bytes, at) => {
    const entry = decodeEntry(bytes, prevIndex + 1 + at);
    if (entry.term < latestTerm) throw decodeError(`term ${entry.term} after term ${latestTerm}`);
    latestTerm = entry.term;
    return entry;
  });
  if (latestTerm > envelope.term)
    throw decodeError(`an entry of term ${latestTerm} in term ${envelope.term}`);
  const commitIndex = indexOf(fields, 6);
  return { kind: 'append', ...envelope, prevIndex, prevTerm, entries, commitIndex };
};

const decodeAppendReply = (payload: Buffer): AppendReply => {
  const fields = new WireFields(payload, appendReplyTypes, 1);
  const envelope = envelopeOf(fields);
  if (fields.flag(4)) {
    return {
      kind: 'append-reply',
      ...envelope,
      accepted: true,
      matchIndex: indexOf(fields, 5),
    };
  }
  return {
    kind: 'append-reply',
    ...envelope,
    accepted: false,
    rejectedIndex: indexOf(fields, 6),
    hintIndex: indexOf(fields, 7),
    hintTerm: termOf(fields, 8),
    lastIndex: indexOf(fields, 9),
  };
};

const decodeVoteRequest = (payload: Buffer): Message => {
  const fields = new WireFields(payload, voteRequestTypes, 1);
  const envelope = envelopeWithTerm(fields);
  const lastIndex = indexOf(fields, 6);
  const lastTerm = termOf(fields, 7);
  requirePosition(lastIndex, lastTerm, envelope.term);
  return {
    kind: 'vote-request',
    ...envelope,
    preVote: fields.flag(4),
    transfer: fields.flag(5),
    lastIndex,
    lastTerm,
  };
};

const namesOf = (parts: readonly Buffer[]): readonly NodeId[] => {
  const names = parts.map((bytes) => nodeId(decodeNodeName(bytes)));
  if (names.some((name, at) => at > 0 && name <= (names[at - 1] ?? ''))) {
    throw decodeError('names that are not sorted or not unique');
  }
  return names;
};

const decodeMembership = (bytes: Buffer): Membership => {
  const fields = new WireFields(bytes, membershipTypes, membersMax);
  const voters = namesOf(fields.repeated(1));
  if (voters.length === 0) throw decodeError('a membership without voters');
  return {
    voters,
    votersOutgoing: namesOf(fields.repeated(2)),
    learners: namesOf(fields.repeated(3)),
    learnersNext: namesOf(fields.repeated(4)),
    autoLeave: fields.flag(5),
  };
};

const decodeSnapshot = (payload: Buffer): Snapshot => {
  const fields = new WireFields(payload, snapshotTypes, 1);
  const envelope = envelopeWithTerm(fields);
  const index = indexOf(fields, 4);
  const indexTerm = termOf(fields, 5);
  if (index === 0) throw decodeError('an empty snapshot');
  requirePosition(index, indexTerm, envelope.term);
  const membership = decodeMembership(fields.bytes(6));
  return { kind: 'snapshot', ...envelope, index, indexTerm, membership };
};

const decodeHeartbeat = (payload: Buffer): Message => {
  const fields = new WireFields(payload, heartbeatTypes, 1);
  const leaderCommitIndex = indexOf(fields, 6);
  return {
    kind: 'heartbeat',
    ...envelopeWithTerm(fields),
    commitIndex: indexOf(fields, 4),
    readContext: fields.varint(5),
    ...(leaderCommitIndex === 0 ? {} : { leaderCommitIndex }),
  };
};

const decodeHeartbeatReply = (payload: Buffer): Message => {
  const fields = new WireFields(payload, heartbeatReplyTypes, 1);
  const note = fields.bytes(5);
  return {
    kind: 'heartbeat-reply',
    ...envelopeOf(fields),
    readContext: fields.varint(4),
    ...(note.length === 0 ? {} : { note }),
  };
};

const decodeByKind = (frameKind: number, payload: Buffer): Message => {
  switch (frameKind) {
    case messageFrameKind.append:
      return decodeAppend(payload);
    case messageFrameKind['append-reply']:
      return decodeAppendReply(payload);
    case messageFrameKind['vote-request']:
      return decodeVoteRequest(payload);
    case messageFrameKind['vote-reply']: {
      const fields = new WireFields(payload, voteReplyTypes, 1);
      const envelope = envelopeOf(fields);
      return { kind: 'vote-reply', ...envelope, preVote: fields.flag(4), granted: fields.flag(5) };
    }
    case messageFrameKind.heartbeat:
      return decodeHeartbeat(payload);
    case messageFrameKind['heartbeat-reply']:
      return decodeHeartbeatReply(payload);
    case messageFrameKind.snapshot:
      return decodeSnapshot(payload);
    case messageFrameKind['timeout-now']:
      return {
        kind: 'timeout-now',
        ...envelopeWithTerm(new WireFields(payload, timeoutNowTypes, 1)),
      };
    default:
      throw decodeError(`frame kind ${frameKind}`);
  }
};

/** Decodes a frame. Malformed input is returned as a result, not thrown. */
export const decodeMessage = (frameKind: number, payload: Buffer): Decoded<Message> =>
  tryDecode(() => decodeByKind(frameKind, payload));
