// Mutations of the lease for default reads, and of the promise of the voters that it relies on.
import type { Mutation } from './mutation.ts';

export const leaseMutations: readonly Mutation[] = [
  {
    name: 'lease: a leader counts itself as its own contact',
    file: 'replication/read-lease.ts',
    find: 'Math.min(sinceMs, atMs) + lengthMs;',
    replace: 'atMs + lengthMs;',
  },
  {
    name: 'lease: it counts from the answer to a heartbeat',
    file: 'replication/read-lease.ts',
    find: 'this.#answers.set(from, { sentMs, electionMs });',
    replace: 'this.#answers.set(from, { sentMs: this.#options.nowMs(), electionMs });',
  },
  {
    name: "lease: it lasts half of the leader's own election timeout",
    file: 'replication/read-lease.ts',
    find: 'lengthMs: smallestMs / 2 }',
    replace: 'lengthMs: electionMs / 2 }',
  },
  {
    name: 'lease: it goes on after a TimeoutNow',
    file: 'replication/read-lease.ts',
    find: 'if (this.#endedTerm === this.#term) return 0;',
    replace: '',
  },
  {
    name: 'lease: a TimeoutNow does not wait for a paused API server',
    file: 'replication/read-lease.ts',
    find: 'return Math.max(0, this.#grantedUntilMs - this.#options.nowMs());',
    replace: 'return 0;',
  },
  {
    name: 'lease: a node votes as soon as it has started',
    file: 'raft/raft-state.ts',
    find: 'hardState.term > creationTerm ? options.electionTicks : 0,',
    replace: '0,',
  },
  {
    name: 'lease: a leader votes as soon as it has stepped down',
    file: 'raft/role.ts',
    find: '    state.boundTicks = state.options.electionTicks;\n',
    replace: '',
  },
  {
    name: 'lease: a follower votes once a late message has raised its term',
    file: 'raft/handlers/vote-request.ts',
    find: 'if (isBound(state) && !message.transfer) return false;',
    replace: '',
  },
  {
    name: 'lease: the target of a transfer skips terms',
    file: 'raft/handlers/timeout-now.ts',
    find: 'state.termFloor = undefined;',
    replace: '',
  },
];
