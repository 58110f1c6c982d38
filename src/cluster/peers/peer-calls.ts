// Calls between nodes outside Raft: request forwarding, read indexes and node descriptions.

import * as Type from 'typebox';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import { isNodeName, nodeNameFrom } from '#identity/names.ts';
import { parseMessage } from '#json/schema.ts';
import type { BackendRefusal, ClusterNode, ReadIndexReply } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { ReadRounds } from '#replication/read-rounds.ts';
import type { CallResponse, Transport } from '#transport/transport.ts';
import { version } from '#version.ts';

/**
 * Method numbers on the wire. Never reuse one. `transferLeadership` requests a leadership transfer,
 * `leave` the caller's removal, and `introduce` the member list. `abandon` cancels a forwarded
 * query.
 */
export const peerCalls = {
  forward: 1,
  describe: 2,
  readIndex: 3,
  transferLeadership: 4,
  prepareCheck: 5,
  collectCheck: 6,
  requestQuarantine: 7,
  requestSnapshot: 8,
  requestReport: 9,
  requestDigests: 10,
  leave: 11,
  health: 12,
  introduce: 13,
  changesSent: 14,
  abandon: 15,
  usersDigest: 20,
  registerKey: 24,
  changeMembers: 25,
} as const;

const readIndexTimeoutMs = 5000;

/** The response is ignored. This only limits how long the call stays pending. */
const abandonTimeoutMs = 1000;
/** Longer than any request ID. */
const idBytesMax = 256;
const descriptionBytesMax = 4096;

/** The response to `describe`. Unknown fields are ignored. */
interface NodeDescription {
  readonly version: string;
  readonly apiUrl: string;
}

export interface PeerCallsContext {
  readonly raft: Raft;
  readonly transport: Transport;
  readonly members: Members;
  readonly rounds: ReadRounds;
  readonly self: string;
  /** https://host:port of this node's API. */
  readonly apiUrl: string;
  /** Monotonic milliseconds. */
  readonly now: () => number;
}

const noLeader = refused('no_leader', 'there is currently no leader');

/** Passes a data request to the leader. */
export const forwardToLeader = (
  context: PeerCallsContext,
  { request, deadlineMs }: { readonly request: Uint8Array; readonly deadlineMs: number },
  done: (reply: { readonly kind: 'reply'; readonly bytes: Buffer } | BackendRefusal) => void,
): void => {
  const { leader } = context.raft.softState;
  if (leader === undefined || !isNodeName(leader)) {
    done(noLeader);
    return;
  }
  context.transport.call(leader, peerCalls.forward, request, deadlineMs, (reply) => {
    if (reply.kind === 'reply') done({ kind: 'reply', bytes: reply.payload });
    else done(forwardFailure(leader, reply.reason, reply.sent));
  });
};

/** Cancels a query that was forwarded to the leader. */
export const abandonAtLeader = ({ raft, transport, self }: PeerCallsContext, id: string): void => {
  const { leader } = raft.softState;
  if (leader === undefined || !isNodeName(leader) || leader === self) return;
  transport.call(leader, peerCalls.abandon, Buffer.from(id), abandonTimeoutMs, () => undefined);
};

/** Requests the index that this follower must apply before serving a linearizable read. */
export const requestLeaderReadIndex = (
  context: PeerCallsContext,
  done: (reply: ReadIndexReply) => void,
): void => {
  const { leader } = context.raft.softState;
  if (leader === undefined || !isNodeName(leader)) {
    done(noLeader);
    return;
  }
  const emptyPayload = Buffer.alloc(0);
  context.transport.call(leader, peerCalls.readIndex, emptyPayload, readIndexTimeoutMs, (reply) => {
    if (reply.kind === 'failed') {
      done(
        refused(
          'unreachable',
          `the read index request to the leader ${leader} failed: ${reply.reason}`,
        ),
      );
    } else done(decodeReadIndex(reply.payload));
  });
};

/** The index is a little-endian u64. A payload of any other size means a refusal. */
const decodeReadIndex = (payload: Buffer): ReadIndexReply => {
  const index = payload.length === 8 ? Number(payload.readBigUInt64LE()) : Number.NaN;
  return Number.isSafeInteger(index)
    ? { kind: 'index', index }
    : refused('not_leader', 'the contacted node is not the leader');
};

const encodeReadIndex = (reply: ReadIndexReply): Buffer => {
  if (reply.kind === 'refused') return Buffer.alloc(0);
  const payload = Buffer.alloc(8);
  payload.writeBigUInt64LE(BigInt(reply.index));
  return payload;
};

const forwardFailure = (leader: string, reason: string, sent: boolean): BackendRefusal => ({
  kind: 'refused',
  code: 'unreachable',
  message: sent
    ? `the leader ${leader} did not respond: ${reason}; whether a write was applied is not known`
    : `the leader ${leader} cannot be reached: ${reason}`,
  applied: sent ? 'unknown' : 'no',
});

/** Reports each member's reachability, version and response time. */
export const probeMembers = async (
  context: PeerCallsContext,
  includeReplicas: boolean,
  timeoutMs: number,
): Promise<readonly ClusterNode[]> => {
  const voting = votingNames(context.raft.membership);
  const members = context.members.all.filter(({ name }) => includeReplicas || voting.has(name));
  const nodes = await Promise.all(
    members.map(async ({ name, apiUrl, peerAddress }) => {
      const startMs = context.now();
      const response = await describeNode(context, name, timeoutMs);
      return {
        name,
        apiUrl,
        peerAddress,
        voter: voting.has(name),
        version: response.description?.version ?? '',
        reachable: response.description !== undefined,
        seconds: (context.now() - startMs) / 1000,
        error: response.error,
      };
    }),
  );
  // Read last, because the leader may have changed during the probes.
  const { leader } = context.raft.softState;
  return nodes.map((node) => ({ ...node, leader: node.name === leader }));
};

interface DescribeResult {
  readonly description: NodeDescription | undefined;
  readonly error: string;
}

/** Fetches a member's version and API URL. */
export const describeNode = (
  context: Pick<PeerCallsContext, 'self' | 'apiUrl'> & {
    readonly transport: Pick<Transport, 'call'>;
  },
  name: string,
  timeoutMs: number,
): Promise<DescribeResult> => {
  if (name === context.self) {
    return Promise.resolve({ description: ownDescription(context.apiUrl), error: '' });
  }
  return new Promise((resolve) => {
    const to = nodeNameFrom(name);
    context.transport.call(to, peerCalls.describe, Buffer.alloc(0), timeoutMs, (reply) => {
      if (reply.kind === 'failed') resolve({ description: undefined, error: reply.reason });
      else resolve({ description: decodeDescription(reply.payload), error: '' });
    });
  });
};

const ownDescription = (apiUrl: string): NodeDescription => ({
  version,
  apiUrl,
});

const descriptionMessage = Type.Object({ version: Type.String(), apiUrl: Type.String() });

/** A malformed reply is ignored and must not crash this node. */
const decodeDescription = (payload: Buffer): NodeDescription => {
  const text = payload.length <= descriptionBytesMax ? payload.toString('utf8') : '';
  return parseMessage(descriptionMessage, text) ?? { version: '', apiUrl: '' };
};

const encodeDescription = (description: NodeDescription): Buffer =>
  Buffer.from(JSON.stringify(description));

/** Executes and cancels forwarded requests. The node's API servers implement it. */
interface ForwardHandler {
  serveForwarded(request: Uint8Array, done: (response: CallResponse) => void): void;
  kill(id: string): Promise<unknown>;
}

/** Handles the calls of this module and declines all others. */
export const handlePeerCall = (
  context: PeerCallsContext,
  apiServers: ForwardHandler | undefined,
  method: number,
  payload: Buffer,
  reply: (response: CallResponse) => void,
): void => {
  if (method === peerCalls.describe) {
    reply(encodeDescription(ownDescription(context.apiUrl)));
  } else if (method === peerCalls.readIndex) {
    context.rounds.request((response) => reply(encodeReadIndex(response)));
  } else if (method === peerCalls.forward && apiServers !== undefined) {
    apiServers.serveForwarded(payload, reply);
  } else if (
    method === peerCalls.abandon &&
    apiServers !== undefined &&
    payload.length <= idBytesMax
  ) {
    void apiServers.kill(payload.toString()).then(() => reply(Buffer.alloc(0)));
  } else reply('declined');
};
