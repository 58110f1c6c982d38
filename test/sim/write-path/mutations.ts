// Deliberate bugs in the sequencer and the ranking. The simulator must catch each of them.

/**
 * By name: a text that occurs once in the module, its replacement, and the seed at which the search
 * begins. If a change of the simulator makes the search slow, enter the seed that it prints.
 */
type Mutations = Readonly<
  Record<string, readonly [find: string, replacement: string, firstSeed?: number]>
>;

const sequencerMutations: Mutations = {
  'proposing without checking the term': ['if (!this.#isLeaderIn(term)) {', 'if (false) {', 122],
  'proposing without checking the index': ['this.#raft.lastIndex !== state.baseIndex', 'false'],
  'executing before the log is applied': ['writerIndex !== lastIndex', 'writerIndex === undefined'],
  'overtaking a COMMIT that is held back': ['isSent && ', ''],
  'following a COMMIT that does not end the log': [
    'this.#committingIndex = state.lastIndex',
    'this.#committingIndex = this.#raft.lastIndex',
    14,
  ],
  'following the COMMIT of a dead writer': [
    'this.#appliedIndex = undefined;\n    this.#committingIndex = undefined;',
    'this.#appliedIndex = undefined;',
    16,
  ],
  'COMMIT before the quorum': ['index >= state.lastIndex', 'true'],
  'COMMIT after stepping down': [
    "state.kind === 'replicating' && !this.#isLeaderIn(state.term)",
    'false',
    80,
  ],
  'returning an SQL error without logging it': [
    "else if (result.kind === 'entry') finished.push(",
    `else if (Buffer.from(result.outcome.json).includes('!')) {
      replies.push(() => write.respond({ kind: 'outcome', index: 0, outcome: result.outcome }));
    } else finished.push(`,
  ],
  'responding before COMMIT': [
    'this.#writer.commit(state.entries);',
    'this.#writer.commit(state.entries); this.#proposed.applied(state.entries, []);',
  ],
  'beginning a write during a transfer': [' || this.#pausedSinceMs !== undefined', ''],
  'transferring without waiting': ['this.#pausedMs >= this.#options.blockMsMax', 'true'],
  'waiting for a transaction without a limit': [
    'this.#pausedMs >= this.#options.blockMsMax',
    'false',
  ],
  'running a step on uncommitted entries': ['[...steps, ...entries]', 'batch'],
  'committing a concurrent transaction in a later term': [
    'term !== undefined && !this.#isLeaderIn(term)',
    'false',
    27,
  ],
};

const batchMutations: Mutations = {
  'blaming the wrong request': ['ticket - this.firstTicket', '0'],
};

const rankingMutations: Mutations = {
  'a leader with a full disk that gives way to any voter': [
    'if (ownRank === ranks.fit) return undefined;',
    `if (ownRank === ranks.fit) return undefined;
    if (faults().diskFull) return this.successors[0];`,
    11,
  ],
  'a leader with a wrong clock that gives way to another': [
    'if (ownRank === ranks.fit) return undefined;',
    `if (ownRank === ranks.fit) return undefined;
    const { clocks } = this.#options;
    const other = raft.followers.find(({ node }) => clocks.isWrong(node));
    if (clocks.isFarOff && other !== undefined) return other;`,
    72,
  ],
  'a leader that gives way to an equal': ['>= ownRank', '> ownRank', 38],
  'a node that forgets why it gave up': [', this.#rememberedRank)', ', ranks.fit)', 70],
  'a leader that does not wait for the reports of the others': [
    '>= this.#ticksToConfirm;',
    '>= 0;',
    23,
  ],
  'a leader that never steps down': ['raft.stepDown();', '', 8],
};

const writerActivityMutations: Mutations = {
  'a leader that does not notice its slow writer': ['ticks >= slowDisk.ticksMin', 'false', 215],
};

const mutationsIn = (module: string, table: Mutations, hasSlowFaults: boolean) =>
  Object.entries(table).map(([name, [find, replacement, firstSeed = 1]]) => ({
    name,
    module,
    find,
    replacement,
    firstSeed,
    hasSlowFaults,
  }));

export const mutations = [
  ...mutationsIn('#replication/sequencer.ts', sequencerMutations, false),
  ...mutationsIn('#replication/running-batch.ts', batchMutations, false),
  ...mutationsIn('#cluster/leadership/ranking.ts', rankingMutations, true),
  ...mutationsIn('#replication/writer-activity.ts', writerActivityMutations, true),
];
