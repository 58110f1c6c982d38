// Which writes are tried out together, and that only what was tried gets into the log.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { encodeCommand, requestIdOf } from '#command/command-codec.ts';
import { decodeProposal, encodeProposal } from '#command/proposal-codec.ts';
import { createLogger } from '#node/logger.ts';
import { Penalties } from '#node/penalties.ts';
import { refused } from '#node/proposals.ts';
import { Rehearsals, type RehearsingWriter } from '#node/rehearsals.ts';

/** A leader whose log and writer do what the test says. A user is the first letter of an id. */
const leader = (t: TestContext) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const said: string[] = [];
  const state = { isSlow: false, hasWriter: true, holds: false, noRoomFor: '', nowMs: 0 };
  let stand: ((stands: boolean) => void) | undefined;
  let call: Parameters<RehearsingWriter['rehearse']> | undefined;
  const writer: RehearsingWriter = {
    rehearse: (...given) => {
      call = given;
    },
    processorMs: () => undefined,
    abandon: () => call?.[2](false),
  };
  const rehearsals = new Rehearsals({
    writer: () => (state.hasWriter ? writer : undefined),
    open: () => true,
    proposals: {
      featureLevel: 2,
      logTimeMs: 7,
      submit: ({ command }) => void said.push(`${requestIdOf(command)} untried`),
      submitTried: ({ command }, stamp) => {
        const data = Buffer.from(encodeProposal({ ...stamp, command }));
        assert.ok(state.holds && call?.[0].some((tried) => data.equals(tried)));
        said.push(`${requestIdOf(command)} proposed`);
        return requestIdOf(command) !== state.noRoomFor;
      },
    },
    standStill: (use) => {
      state.holds = true;
      stand = (stands) =>
        use(stands, () => {
          state.holds = false;
        });
    },
    seed: () => randomBytes(16),
    now: () => state.nowMs,
    penalties: new Penalties(() => 0),
    suspects: () => state.isSlow,
    log: createLogger('fatal', 'json', { node: 'test', part: 'node' }),
  });
  const send = (ids: readonly string[], rehearse = true): void => {
    const how = { schemaIndex: 1, changesSchema: false };
    for (const requestId of ids) {
      const empty = { texts: [], statements: [], transaction: false };
      const command = encodeCommand({ ...empty, ...how, user: requestId.slice(0, 1), requestId });
      rehearsals.submit({ command, ...how, render: 1, rehearse, frees: false }, (reply) => {
        said.push(`${requestId} ${reply.kind === 'refused' ? reply.code : ''}`);
      });
    }
  };
  /** The database stands, and the writer begins so many; all that it was given. */
  const begin = (count: number, stands = true): readonly string[] => {
    const use = stand;
    stand = undefined;
    use?.(stands);
    for (let at = 0; at < count; at += 1) call?.[1]();
    return call?.[0].map((data) => requestIdOf(decodeProposal(data).command)) ?? [];
  };
  return { rehearsals, said, state, send, begin, end: (trouble = '') => call?.[2](true, trouble) };
};

test('a write that is ended is refused, and those that have seen its rows are tried anew', (t) => {
  const { rehearsals, said, state, send, begin, end } = leader(t);
  send(['a1', 'a2', 'a3', 'a4']);
  const why = refused('killed', 'ended');
  assert.deepEqual(
    ['a', '', 'a4'].map((id) => rehearsals.kill(id, why)),
    [false, false, true],
  );
  assert.deepEqual(begin(3), ['a1', 'a2', 'a3']);
  rehearsals.kill('a2', why);
  end();
  assert.deepEqual([...rehearsals.requestIds()], ['a3']);
  assert.deepEqual(begin(1), ['a3']);
  end();
  assert.deepEqual(said, ['a4 killed', 'a2 killed', 'a1 proposed', 'a3 proposed']);
  assert.equal(state.holds, false);
});

test('what was not begun, or stands behind one that the log does not take, is tried anew', (t) => {
  const { said, state, send, begin, end } = leader(t);
  send(['a1', 'a2', 'a3', 'a4']);
  begin(2);
  end('out of memory');
  assert.deepEqual(said, ['a2 statement_too_expensive', 'a1 proposed']);
  state.noRoomFor = 'a3';
  assert.deepEqual(begin(2), ['a3', 'a4']);
  end();
  assert.deepEqual(begin(1), ['a4']);
});

test('a write that takes too long costs its user what came along with it, and others nothing', (t) => {
  const { said, send, begin } = leader(t);
  send(['a1', 'e1', 'e2', 'a2']);
  begin(2);
  t.mock.timers.tick(501);
  assert.deepEqual(begin(1), ['a2']);
  assert.deepEqual(said, [
    'e1 statement_too_expensive',
    'a1 proposed',
    'e2 statement_too_expensive',
  ]);
});

test('nothing is proposed of a trial during which this node was deposed', (t) => {
  const { rehearsals, said, state, send, begin, end } = leader(t);
  send(['a1']);
  begin(1);
  rehearsals.close(refused('not_leader', 'deposed'));
  end();
  assert.deepEqual([said, state.holds], [['a1 not_leader'], false]);
});

test('a writer that hangs holds nobody back for long, and what it tries late is tried anew', (t) => {
  const { said, state, send, begin, end } = leader(t);
  send(['a1']);
  begin(0);
  t.mock.timers.tick(5000);
  assert.equal(state.holds, false);
  begin(1);
  end();
  assert.deepEqual([said, state.holds], [[], true]);
  begin(1);
  end();
  assert.deepEqual([said, state.holds], [['a1 proposed'], false]);
});

for (const hasWriter of [false, true]) {
  test(`all are answered when ${hasWriter ? 'the log is not applied' : 'no writer runs'}`, (t) => {
    const { said, state, send, begin } = leader(t);
    state.hasWriter = hasWriter;
    send(['a1', 'a2']);
    begin(0, !hasWriter);
    assert.deepEqual([said, state.holds], [['a1 not_ready', 'a2 not_ready'], false]);
  });
}

test('small writes of a slow user are tried out behind large ones, and more of them may wait', (t) => {
  const { said, state, send, begin, end } = leader(t);
  state.isSlow = true;
  send(
    Array.from({ length: 100 }, (_, at) => `s${at}`),
    false,
  );
  send(['large']);
  assert.deepEqual(begin(2).slice(0, 2), ['large', 's0']);
  end();
  // Who is not suspected any more waits for no trial.
  state.isSlow = false;
  begin(0);
  assert.equal(said.filter((word) => word.endsWith('untried')).length, 99);
});

test('the writer rests three times as long as it rehearsed', (t) => {
  const { state, send, begin, end } = leader(t);
  send(['a1']);
  begin(1);
  send(['b1']);
  state.nowMs += 200;
  end();
  t.mock.timers.tick(599);
  assert.equal(state.holds, false);
  t.mock.timers.tick(1);
  assert.deepEqual(begin(1), ['b1']);
});

test('whose write was killed waits ten seconds, then twice as long each time, up to ten minutes', () => {
  let nowMs = 0;
  const penalties = new Penalties(() => nowMs);
  const waits = Array.from({ length: 8 }, () => {
    const lengthMs = penalties.punish('a');
    const waited = penalties.secondsLeft('a');
    nowMs += lengthMs;
    assert.deepEqual([penalties.secondsLeft('a'), penalties.secondsLeft('b')], [0, 0]);
    return waited;
  });
  assert.deepEqual(waits, [10, 20, 40, 80, 160, 320, 600, 600]);
});
