// How the sequencer shares the writer's time. The simulator tests its safety.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { noResults } from '#protocol/outcome.ts';
import { refused } from '#protocol/write-request.ts';
import { logIndex } from '#raft/types.ts';
import { Sequencer } from '#replication/sequencer.ts';
import { TransactionRecord } from '#replication/transaction-record.ts';
import { bootstrapContents, createCluster } from '#test/raft/cluster.ts';

type SequencerOptions = ConstructorParameters<typeof Sequencer>[0];

/** The calls of a user's transaction. */
const transactionOf = (user: string, pausesMs?: number) => {
  const stamp = () => ({ timeMs: 0, seed: new Uint8Array(16) });
  const transaction = new TransactionRecord({ id: '', user }, stamp);
  const limit = { ms: 60_000, name: 'limit' };
  const common = { user, requestId: '', limit, deadlineMs: 30_000, transaction };
  return {
    begin: { ...common, kind: 'begin', pausesMs },
    step: { ...common, kind: 'step', step: { command: Buffer.of(1), render: 1 } },
    commit: { ...common, kind: 'commit' },
  } as const;
};

/** A sequencer whose writer fails the test on every call but those given. */
const openSequencer = (
  raft: SequencerOptions['raft'],
  monotonicMs: () => number,
  writer: Partial<SequencerOptions['writer']>,
): Sequencer =>
  new Sequencer({
    raft,
    writer: {
      execute: () => assert.fail(),
      usage: () => assert.fail(),
      applyThrough: () => assert.fail(),
      commit: () => assert.fail(),
      begin: () => assert.fail(),
      run: () => assert.fail(),
      finish: () => assert.fail(),
      rollback: () => assert.fail(),
      kill: () => assert.fail(),
      ...writer,
    },
    clock: { monotonicMs },
    wake: () => undefined,
    fingerprint: () => '',
    residentBytesMax: 1,
    blockMsMax: 5000,
  });

/** A single-node leader, whose clock and writer advance only when the test says so. */
const openLeader = () => {
  const cluster = createCluster();
  const { raft } = cluster.add('a', bootstrapContents(['a'])).node;
  cluster.elect('a');
  const replies: string[] = [];
  let nowMs = 0;
  let ticket = 0;
  let finishExecuting: () => void = assert.fail;
  const execute: SequencerOptions['writer']['execute'] = ({ firstTicket }, done) => {
    ticket = firstTicket;
    const data = Buffer.of(1);
    finishExecuting = () =>
      done([{ kind: 'entry', data, outcome: { kind: 'conflict' }, wallMs: 0 }]);
  };
  const sequencer = openSequencer(raft, () => nowMs, {
    execute,
    begin: (_request, done) => done(),
    finish: execute,
    usage: () => ({ ticket, cpuMs: nowMs, residentBytes: 0 }),
    applyThrough: () => undefined,
    commit: () => true,
    rollback: () => undefined,
  });
  const last = () => ({ index: raft.lastIndex, term: raft.softState.term });
  sequencer.writerReady(last());
  const advanceClock = (seconds: number): void => {
    for (let second = 0; second < seconds; second++) {
      nowMs += 1000;
      sequencer.tick();
    }
  };
  const submit = (
    user: string,
    command: Uint8Array = Buffer.of(1),
    deadlineMs = 30_000,
    long = false,
  ): void => {
    const limit = { ms: 60_000, name: 'limit' };
    sequencer.submit(
      { kind: 'write', user, requestId: '', command, render: 1, limit, deadlineMs, long },
      (reply) => replies.push(reply.kind === 'refused' ? `${user}: ${reply.code}` : user),
    );
  };
  /** Runs the next request. */
  const run = (executeSeconds = 0, applySeconds = 0): void => {
    sequencer.advance();
    advanceClock(executeSeconds);
    finishExecuting();
    sequencer.committed(logIndex(raft.lastIndex));
    advanceClock(applySeconds);
    sequencer.applied([last()], []);
  };
  /** Runs the next request until its COMMIT has been sent. */
  const runUntilCommit = (): void => {
    sequencer.advance();
    finishExecuting();
    sequencer.committed(logIndex(raft.lastIndex));
    sequencer.advance();
  };
  /** Begins the next term, and applies its first entry. */
  const electAgain = (): void => {
    raft.stepDown();
    cluster.elect('a');
    sequencer.committed(logIndex(raft.lastIndex));
    sequencer.applied([last()], []);
  };
  return { sequencer, replies, advanceClock, electAgain, submit, run, runUntilCommit, last };
};

test('the next batch follows COMMIT at once, except after a schema change', () => {
  for (const long of [false, true]) {
    const { sequencer, replies, submit, runUntilCommit } = openLeader();
    submit('first', undefined, undefined, long);
    submit('second');
    runUntilCommit();
    assert.deepEqual([sequencer.state, replies], [long ? 'following' : 'executing', []]);
  }
});

test('the next batch waits for the reply to the COMMIT of a held transaction', () => {
  const { sequencer, submit, runUntilCommit, last } = openLeader();
  const { begin, commit } = transactionOf('first');
  const ignore = (): void => undefined;
  sequencer.hold(begin, ignore, ({ message }) => assert.fail(message));
  sequencer.advance();
  submit('second');
  sequencer.commitHeld(commit, ignore);
  runUntilCommit();
  const stateBeforeReply = sequencer.state;
  sequencer.applied([last()], []);
  sequencer.advance();
  assert.deepEqual([stateBeforeReply, sequencer.state], ['following', 'executing']);
});

for (const [what, seconds, isNewTerm, expected] of [
  ['after an outage, a later write goes before a transaction', 3, true, ['write', 'begin']],
  ['after a quick election, a transaction keeps its place', 2, true, ['begin']],
  ['after an idle time with one leader, a transaction keeps its place', 3, false, ['begin']],
] as const)
  test(what, () => {
    const { sequencer, replies, advanceClock, electAgain, submit, run } = openLeader();
    submit('earlier');
    run();
    advanceClock(seconds);
    if (isNewTerm) electAgain();
    else {
      submit('earlier');
      run();
    }
    replies.length = 0;
    sequencer.hold(
      transactionOf('write').begin,
      () => replies.push('begin'),
      ({ message }) => assert.fail(message),
    );
    sequencer.advance();
    submit('write');
    if (sequencer.state === 'following') run();
    advanceClock(1);
    sequencer.advance();
    assert.deepEqual(replies, expected);
  });

test('a COMMIT that fails does not fail the batch that follows it', () => {
  const { sequencer, replies, submit, run, runUntilCommit, last } = openLeader();
  for (const user of ['first', 'second']) submit(user);
  runUntilCommit();
  sequencer.writerLost(refused('storage_failed', 'the disk failed'));
  sequencer.writerReady(last());
  run();
  assert.deepEqual(replies, ['first', 'second']);
});

/** A batch of a slow write, one with a deadline of 2 s, and one without. */
const openSlowBatch = () => {
  const cluster = createCluster();
  const { raft } = cluster.add('a', bootstrapContents(['a'])).node;
  cluster.elect('a');
  const events: string[] = [];
  let nowMs = 0;
  let finish = (_count: number): void => assert.fail();
  const sequencer = openSequencer(raft, () => nowMs, {
    execute: ({ requests }, done) => {
      events.push(`execute ${requests.map(({ requestId }) => requestId).join()}`);
      const result = { kind: 'entry', data: Buffer.of(1), outcome: noResults, wallMs: 0 } as const;
      finish = (count) => done(Array(count).fill(result));
    },
    usage: () => ({ ticket: 1, cpuMs: nowMs, residentBytes: 0 }),
    rollback: () => void events.push('rollback'),
  });
  sequencer.writerReady({ index: raft.lastIndex, term: raft.softState.term });
  const limit = { ms: 60_000, name: 'limit' };
  const common = { user: 'app', command: Buffer.of(1), render: 1, limit, deadlineMs: 30_000 };
  for (const [requestId, startWithinMs] of [
    ['slow', 2000],
    ['impatient', 2000],
    ['patient'],
  ] as const)
    sequencer.submit({ ...common, kind: 'write', requestId, startWithinMs }, (reply) =>
      events.push(`${requestId}: ${reply.kind === 'refused' ? reply.applied : reply.kind}`),
    );
  sequencer.advance();
  for (nowMs = 1000; nowMs <= 3000; nowMs += 1000) sequencer.tick();
  return { sequencer, events, finish: (count: number) => finish(count) };
};

test('an overdue write in the batch of a slow one is refused at once, and the slow one goes on', () => {
  const { sequencer, events, finish } = openSlowBatch();
  assert.deepEqual(events, ['execute slow,impatient,patient', 'impatient: no']);
  finish(1);
  assert.deepEqual([sequencer.state, sequencer.waiting.length], ['replicating', 1]);
});

test('if the writer has run a write that was refused as overdue, the batch is rolled back', () => {
  const { sequencer, events, finish } = openSlowBatch();
  finish(3);
  assert.deepEqual([sequencer.state, events.at(-1)], ['following', 'rollback']);
});

const vacuum = encodeMaintenance('vacuum');

test('a user who repeats VACUUM waits while others write', () => {
  const { replies, advanceClock, submit, run } = openLeader();
  for (const user of ['vacuum', 'vacuum']) submit(user, vacuum);
  for (const user of ['app', 'app', 'app']) submit(user);
  run(0, 2);
  for (let turn = 0; turn < 3; turn++) run();
  advanceClock(6);
  run();
  assert.deepEqual(replies, ['vacuum', 'app', 'app', 'app', 'vacuum']);
});

test('a write waits for a VACUUM that takes longer than its deadline', () => {
  const { replies, submit, run } = openLeader();
  submit('vacuum', vacuum, 600_000);
  submit('app');
  run(0, 50);
  run();
  assert.deepEqual(replies, ['vacuum', 'app']);
});

test('a write waits for one long migration, but times out during a second', () => {
  const { replies, submit, run } = openLeader();
  for (const user of ['first', 'second', 'third']) submit(user);
  run(50, 1);
  run(50, 1);
  assert.deepEqual(replies, ['first', 'third: timeout', 'second']);
});

test('a write does not time out during a transfer, and runs if that fails', () => {
  const { sequencer, replies, advanceClock, submit, run } = openLeader();
  sequencer.pause();
  submit('app');
  advanceClock(100);
  sequencer.resume();
  advanceClock(1);
  run();
  assert.deepEqual(replies, ['app']);
});

/** A leader that is cut off and steps down while its writer begins a held transaction. */
const deposeDuringStep = () => {
  const cluster = createCluster();
  const { raft } = cluster.add('a', bootstrapContents(['a', 'b'])).node;
  cluster.add('b', bootstrapContents(['a', 'b']));
  cluster.elect('a');
  const events: string[] = [];
  let nowMs = 0;
  let finishStep: () => void = assert.fail;
  const sequencer = openSequencer(raft, () => nowMs, {
    begin: (_, done) => {
      finishStep = done;
    },
    rollback: () => events.push('rollback'),
    kill: () => events.push('kill'),
  });
  sequencer.writerReady({ index: raft.lastIndex, term: raft.softState.term });
  sequencer.hold(
    transactionOf('app').begin,
    (refusal) => events.push(refusal?.code ?? 'begun'),
    ({ code }) => events.push(`lost: ${code}`),
  );
  // The time in the queue does not count against the step.
  nowMs += 1000;
  sequencer.advance();
  cluster.isolate('a');
  while (raft.softState.role === 'leader') cluster.tick('a');
  sequencer.advance();
  const advanceClock = (ms: number): void => {
    nowMs += ms;
    sequencer.tick();
  };
  return { events, advanceClock, finishStep };
};

test('a deposed leader keeps its writer if the step of a transaction ends promptly', () => {
  const { events, advanceClock, finishStep } = deposeDuringStep();
  advanceClock(50);
  finishStep();
  assert.deepEqual(events, ['rollback', 'lost: not_leader', 'not_leader']);
});

test('a deposed leader kills a step that goes on', () => {
  const { events, advanceClock } = deposeDuringStep();
  advanceClock(200);
  assert.deepEqual(events, ['kill', 'lost: not_leader', 'not_leader']);
});

test('after a transaction has timed out, the further ones of its client go last', () => {
  const { sequencer, replies, advanceClock, submit, run } = openLeader();
  const begin = (client: string): void => {
    sequencer.hold(
      transactionOf('app').begin,
      () => replies.push(client),
      () => replies.push(`${client} timed out`),
    );
  };
  for (let count = 0; count < 8; count++) begin('hung');
  sequencer.advance();
  advanceClock(1);
  begin('live');
  submit('app');
  advanceClock(5);
  run();
  sequencer.advance();
  assert.deepEqual(replies, ['hung', 'hung timed out', 'app', 'live']);
});

/** The pauses after which a transaction is rolled back, if it repeats this step and pause. */
const pausesUntilTimeout = (stepMs: number, pauseMs: number, pausesMs?: number) => {
  const cluster = createCluster();
  const { raft } = cluster.add('a', bootstrapContents(['a'])).node;
  cluster.elect('a');
  const reply = { kind: 'stale', schemaIndex: 0 } as const;
  let [nowMs, pausedMs, lostCode] = [0, 0, ''];
  let finishStep: () => void = assert.fail;
  const sequencer = openSequencer(raft, () => nowMs, {
    begin: (_request, done) => done(),
    run: (_request, done) => {
      finishStep = () => done(reply);
    },
    usage: () => ({ ticket: 0, cpuMs: 0, residentBytes: 0 }),
    rollback: () => undefined,
  });
  sequencer.writerReady({ index: raft.lastIndex, term: raft.softState.term });
  const { begin, step, commit } = transactionOf('app', pausesMs);
  const ignore = (): void => undefined;
  sequencer.hold(begin, ignore, ({ code }) => {
    lostCode = code;
  });
  sequencer.advance();
  sequencer.submit(commit, () => assert.fail('the waiting write must not expire'));
  while (lostCode === '') {
    sequencer.runHeld(step, ignore);
    nowMs += stepMs;
    sequencer.tick();
    finishStep();
    for (const endMs = nowMs + pauseMs; nowMs < endMs && lostCode === ''; pausedMs += 100) {
      nowMs += 100;
      sequencer.tick();
    }
  }
  return [pausedMs, lostCode];
};

const final = 'statement_too_expensive';

for (const [what, stepMs, pauseMs, expected] of [
  ['a transaction without work may pause for 5 s in total', 0, 1000, [5100, 'timeout']],
  ["the writer's work earns ten times as much in pauses", 50, 1000, [10_600, 'timeout']],
  ['work earns at most 20 s, and then a retry is not invited', 500, 1000, [25_100, final]],
  ['nor is it after many short pauses', 0, 100, [5100, final]],
  ['a client that hangs after much work still gets 5 s', 3000, 60_000, [5100, 'timeout']],
] as const)
  test(what, () => assert.deepEqual(pausesUntilTimeout(stepMs, pauseMs), expected));

test("a user's own time limit raises the sum of its pauses, but not the length of one", () => {
  assert.deepEqual(pausesUntilTimeout(0, 1000, 600_000), [600_100, final]);
  assert.deepEqual(pausesUntilTimeout(0, 60_000, 600_000), [5100, 'timeout']);
});

test('a write that steps have displaced from its batch runs before newer steps', () => {
  const cluster = createCluster();
  const { raft } = cluster.add('a', bootstrapContents(['a'])).node;
  cluster.elect('a');
  const batches: string[] = [];
  let finishFirst: () => void = assert.fail;
  const sequencer = openSequencer(raft, () => 0, {
    execute: ({ requests }, done) => {
      batches.push(requests.map(({ kind }) => kind).join());
      finishFirst = () => done([{ kind: 'step', reply: { kind: 'needs-writer' }, wallMs: 20 }]);
    },
  });
  sequencer.writerReady({ index: raft.lastIndex, term: raft.softState.term });
  const ignore = (): void => undefined;
  sequencer.submit(transactionOf('app').commit, ignore);
  for (const user of ['app', 'other']) sequencer.submitStep(transactionOf(user).step, ignore);
  sequencer.advance();
  finishFirst();
  sequencer.advance();
  assert.deepEqual(batches, ['step,step,commit', 'commit']);
});
