// Encodes and decodes Raft messages (src/protocol/peer.proto). Decoding checks every structural
// assumption of the Raft core, so that a malformed message cannot violate an invariant. Entry data
// is a view into the frame.

import { unreachable } from '#base/invariant.ts';
import * as proto from '#protocol/generated/peer_pb.js';
import { decodeProtoFields, encodeProto } from '#protocol/protobuf.ts';
import { type EntryKind, logIndex, nodeId, term } from '#raft/types.ts';
import { messageFrameKind, type PeerMessage } from './frame-kind.ts';
import { appendEntriesMax } from './limits.ts';
import { type Decoded, decodeError, requireNodeName, tryDecode } from './wire-fields.ts';

/** In the order of EntryKind in peer.proto. */
const entryKinds: readonly EntryKind[] = ['command', 'configuration', 'barrier'];

/** The payload of the frame of kind `messageFrameKind[message.kind]`. */
export const encodeMessage = (message: PeerMessage): Buffer => {
  switch (message.kind) {
    case 'append': {
      const entries = message.entries.map((entry) => ({
        term: entry.term,
        kind: entryKinds.indexOf(entry.kind),
        data: entry.data,
      }));
      return encodeProto(proto.AppendSchema, { ...message, entries });
    }
    case 'append-reply':
      return encodeProto(proto.AppendReplySchema, message);
    case 'vote-request':
      return encodeProto(proto.VoteRequestSchema, message);
    case 'vote-reply':
      return encodeProto(proto.VoteReplySchema, message);
    case 'heartbeat':
      return encodeProto(proto.HeartbeatSchema, message);
    case 'heartbeat-reply':
      return encodeProto(proto.HeartbeatReplySchema, message);
    case 'timeout-now':
      return encodeProto(proto.TimeoutNowSchema, message);
    default:
      return unreachable(message);
  }
};

/** Decodes a frame. Malformed input is returned as a result, not thrown. */
export const decodeMessage = (frameKind: number, payload: Buffer): Decoded<PeerMessage> =>
  tryDecode(() => {
    switch (frameKind) {
      case messageFrameKind.append:
        return appendFrom(
          decodeProtoFields(proto.AppendSchema, payload, { entries: appendEntriesMax }),
        );
      case messageFrameKind['append-reply']:
        return appendReplyFrom(decodeProtoFields(proto.AppendReplySchema, payload));
      case messageFrameKind['vote-request']:
        return voteRequestFrom(decodeProtoFields(proto.VoteRequestSchema, payload));
      case messageFrameKind['vote-reply']:
        return voteReplyFrom(decodeProtoFields(proto.VoteReplySchema, payload));
      case messageFrameKind.heartbeat:
        return heartbeatFrom(decodeProtoFields(proto.HeartbeatSchema, payload));
      case messageFrameKind['heartbeat-reply']:
        return heartbeatReplyFrom(decodeProtoFields(proto.HeartbeatReplySchema, payload));
      case messageFrameKind['timeout-now']:
        return {
          kind: 'timeout-now',
          ...envelopeWithTerm(decodeProtoFields(proto.TimeoutNowSchema, payload)),
        };
      default:
        throw decodeError(`frame kind ${frameKind}`);
    }
  });

/** The first fields of every message. */
type Envelope = Pick<proto.Append, 'from' | 'to' | 'term'>;

const envelopeOf = (message: Envelope) => ({
  from: nodeId(requireNodeName(message.from)),
  to: nodeId(requireNodeName(message.to)),
  term: term(message.term),
});

/** For messages from a leader or candidate, whose term cannot be 0. */
const envelopeWithTerm = (message: Envelope) => {
  if (message.term === 0) throw decodeError('term 0 has no leader and no election');
  return envelopeOf(message);
};

/** Index 0, and only index 0, has term 0. */
const requirePosition = (index: number, entryTerm: number, latestTerm: number): void => {
  if ((index === 0) !== (entryTerm === 0))
    throw decodeError(`index ${index} with term ${entryTerm}`);
  if (entryTerm > latestTerm)
    throw decodeError(`a log of term ${entryTerm} in a message of term ${latestTerm}`);
};

const appendFrom = (message: proto.Append): PeerMessage => {
  const envelope = envelopeWithTerm(message);
  const prevIndex = logIndex(message.prevIndex);
  const prevTerm = term(message.prevTerm);
  requirePosition(prevIndex, prevTerm, envelope.term);
  if (!Number.isSafeInteger(prevIndex + message.entries.length))
    throw decodeError('entries beyond index 2^53 - 1');
  let latestTerm: number = Math.max(prevTerm, 1);
  const entries = message.entries.map((entry, at) => {
    const kind = entryKinds[entry.kind];
    const entryTerm = term(entry.term);
    if (kind === undefined) throw decodeError(`entry kind ${entry.kind}`);
    if (entryTerm < latestTerm) throw decodeError(`term ${entryTerm} after term ${latestTerm}`);
    latestTerm = entryTerm;
    return { index: logIndex(prevIndex + 1 + at), term: entryTerm, kind, data: entry.data };
  });
  if (latestTerm > envelope.term)
    throw decodeError(`an entry of term ${latestTerm} in term ${envelope.term}`);
  const commitIndex = logIndex(message.commitIndex);
  return { kind: 'append', ...envelope, prevIndex, prevTerm, entries, commitIndex };
};

const appendReplyFrom = (message: proto.AppendReply): PeerMessage => {
  const reply = { kind: 'append-reply', ...envelopeOf(message) } as const;
  if (message.accepted)
    return { ...reply, accepted: true, matchIndex: logIndex(message.matchIndex) };
  return {
    ...reply,
    accepted: false,
    rejectedIndex: logIndex(message.rejectedIndex),
    hintIndex: logIndex(message.hintIndex),
    hintTerm: term(message.hintTerm),
    lastIndex: logIndex(message.lastIndex),
  };
};

const voteRequestFrom = (message: proto.VoteRequest): PeerMessage => {
  const { preVote, transfer } = message;
  const envelope = envelopeWithTerm(message);
  const lastIndex = logIndex(message.lastIndex);
  const lastTerm = term(message.lastTerm);
  requirePosition(lastIndex, lastTerm, envelope.term);
  return { kind: 'vote-request', ...envelope, preVote, transfer, lastIndex, lastTerm };
};

const voteReplyFrom = (message: proto.VoteReply): PeerMessage => ({
  kind: 'vote-reply',
  ...envelopeOf(message),
  preVote: message.preVote,
  granted: message.granted,
});

const heartbeatFrom = (message: proto.Heartbeat): PeerMessage => ({
  kind: 'heartbeat',
  ...envelopeWithTerm(message),
  commitIndex: logIndex(message.commitIndex),
  readContext: message.readContext,
  ...(message.leaderCommitIndex > 0 && {
    leaderCommitIndex: logIndex(message.leaderCommitIndex),
  }),
  ...(message.clockSkewMs > 0 && { clockSkewMs: message.clockSkewMs }),
  ...(message.sentMs > 0 && { sentMs: message.sentMs }),
});

const heartbeatReplyFrom = (message: proto.HeartbeatReply): PeerMessage => ({
  kind: 'heartbeat-reply',
  ...envelopeOf(message),
  readContext: message.readContext,
  ...(message.note.length > 0 && { note: message.note }),
  ...(message.partialBytes > 0 && { partialBytes: message.partialBytes }),
  ...(message.report && { report: reportFrom(message.report) }),
  ...(message.sentMs > 0 && { sentMs: message.sentMs }),
  ...(message.electionMs > 0 && { electionMs: message.electionMs }),
});

const reportFrom = (report: proto.NodeReport) => {
  const { rank, wallMs, isFull, applyingMs, faults, reachedVoters } = report;
  return { rank, wallMs, isFull, applyingMs, faults, reachedVoters };
};
