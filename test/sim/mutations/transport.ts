// Mutations of message ordering, connection replacement and reply matching. The simulator does not
// use the transport, so its unit tests must catch these.
import type { Mutation } from './mutation.ts';

export const transportMutations: readonly Mutation[] = [
  {
    name: 'transport: a replaced connection still delivers messages',
    file: 'replication/transport/peer-transport.ts',
    find: "older.close('replaced by a newer connection');",
    replace: 'return;',
  },
  {
    name: 'transport: a replaced process still delivers messages',
    file: 'replication/transport/peer-transport.ts',
    find: 'older.refuse(replacedReason);',
    replace: 'return;',
  },
  {
    name: 'transport: messages of one kind take turns between two connections',
    file: 'replication/transport/peer-transport.ts',
    find: 'pick(kind: ConnectionKind): PeerConnection | undefined {\n',
    replace:
      'pick(kind: ConnectionKind): PeerConnection | undefined {\n' +
      "    const all = ['dialed ', 'accepted '].flatMap((end) => this.#ready.get(end + kind) ?? []);\n" +
      '    this.#ready.turns ??= 0;\n' +
      '    if (all.length > 1) return all[this.#ready.turns++ % all.length];\n',
  },
  {
    name: 'transport: a closed connection delivers the rest of its chunk',
    file: 'replication/transport/peer-connection.ts',
    find: 'if (this.#receivedMessages.length === 0 || this.#closed) return;',
    replace: 'if (this.#receivedMessages.length === 0) return;',
  },
  {
    name: 'transport: appends travel on the connection of heartbeats',
    file: 'replication/transport/frame-kind.ts',
    find: "  append: 'bulk',",
    replace: "  append: 'heartbeat',",
  },
  {
    name: 'transport: the frames of one turn are sent in reverse order',
    file: 'base/io/frames.ts',
    find: 'of frames) {',
    replace: 'of frames.toReversed()) {',
  },
  {
    name: 'transport: a reply completes the oldest call',
    file: 'replication/transport/calls.ts',
    find: '    const call = this.#calls.get(reply.id);\n    if (call === undefined) return;\n    this.#calls.delete(reply.id);',
    replace:
      '    const [oldest] = this.#calls;\n    if (oldest === undefined) return;\n    const [id, call] = oldest;\n    this.#calls.delete(id);',
  },
  {
    name: 'transport: calls outlive their connection',
    file: 'replication/transport/peer-connection.ts',
    find: '    this.calls.failAll(reason, this.#link.flushes);\n',
    replace: '',
  },
];
