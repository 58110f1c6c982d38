// The gates of two fronts and their node around a model of the writer, joined by pipes that deliver
// in order and at any time: no read begins before the file has what was answered before it came.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AppliedBatch } from '#db/writer.ts';
import { visibleWaitMs } from '#limits.ts';
import type { SendToWriter } from '#node/apply-feed.ts';
import { CatchUp } from '#node/visibility/catch-up.ts';
import { GroupCommits, type GroupingWriter } from '#node/visibility/group-commits.ts';
import { ReadGate } from '#node/visibility/read-gate.ts';
import { logIndex } from '#raft/log-index.ts';
import { type Draw, drawFrom } from '../../db/invariance/draw.ts';

type Pipe = (() => void)[];

const none = new Uint8Array(0);
const batchOf = (appliedIndex: number, grouped: boolean): AppliedBatch => ({
  appliedIndex,
  grouped,
  appliedTerm: 1,
  schemaIndex: 0,
  outcomeChain: none,
  marks: [],
  outcomes: [],
  replaced: false,
  slow: [],
});

class World {
  readonly #draw: Draw;
  readonly #groups = new GroupCommits(() => true);
  readonly #toWriter: Pipe = [];
  readonly #fromWriter: Pipe = [];
  readonly pipes = [this.#toWriter, this.#fromWriter];
  readonly #fronts = [this.#front(), this.#front()];
  #send: SendToWriter = () => undefined;
  #inFile = 0;
  #sent = 0;
  logged = 0;
  answered = 0;
  answeredEarly = 0;
  waiting = 0;

  constructor(draw: Draw) {
    this.#draw = draw;
    this.restartWriter();
  }

  restartWriter(): void {
    this.#toWriter.length = 0;
    this.#fromWriter.length = 0;
    // What it had committed and not reported is answered as applied, without its result.
    this.answered = Math.max(this.answered, this.#inFile);
    this.#sent = this.#inFile;
    this.#send = this.#groups.attach(this.#writer(), this.#inFile, this.logged);
    this.#feed();
  }

  write(): void {
    this.logged += 1;
    this.#feed();
  }

  /** A read at a front, or an image. */
  read(): void {
    const { answered } = this;
    this.waiting += 1;
    const begin = (refusal?: unknown): void => {
      this.waiting -= 1;
      assert.equal(refusal, undefined);
      assert.ok(this.#inFile >= answered, `${answered} was answered, the file has ${this.#inFile}`);
    };
    if (this.#draw.chance(20)) this.#groups.whenVisible(begin);
    else this.#draw.pick(this.#fronts).gate.pass({ requestId: 'r', mayBeStale: false }, begin);
  }

  #feed(): void {
    while (this.#sent < this.logged) {
      const index = ++this.#sent;
      this.#send([{ index, term: 1, kind: 'command', data: none, render: 1 }], () => {
        assert.ok(index <= this.answered + 1, 'reports come in order');
        this.answered = Math.max(this.answered, index);
        if (index > this.#inFile) this.answeredEarly += 1;
        for (const { gate, down } of this.#fronts) down.push(() => gate.update(index, false));
      });
    }
  }

  #writer(): GroupingWriter {
    let applied = this.#inFile;
    let listener: (index: number) => void;
    const commit = (): void => {
      const index = applied;
      if (index > this.#inFile) this.#fromWriter.push(() => listener(index));
      this.#inFile = index;
    };
    return {
      apply: (_entries, mayGroup, done) =>
        this.#toWriter.push(() => {
          const grouped = mayGroup && this.#draw.chance(90);
          if (!grouped) commit();
          const index = ++applied;
          if (!grouped) this.#inFile = index;
          this.#fromWriter.push(() => done(batchOf(index, grouped)));
        }),
      commit: () => this.#toWriter.push(commit),
      onCommitted: (heard) => {
        listener = heard;
      },
    };
  }

  #front() {
    const [up, down]: [Pipe, Pipe] = [[], []];
    this.pipes.push(up, down);
    const seam = { closed: false };
    const gate = new ReadGate({
      beginReads: (done) => up.push(() => this.#groups.beginReads(seam, () => down.push(done))),
      endReads: () => up.push(() => this.#groups.endReads(seam)),
    });
    return { gate, down };
  }
}

test('whatever the order of events and deaths of the writer, every read sees what was answered', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  let early = 0;
  for (let seed = 0; seed < 300; seed++) {
    const draw = drawFrom(seed);
    const world = new World(draw);
    for (let step = 0; step < 3000; step++) {
      const event = draw.below(1000);
      if (event < 2) world.restartWriter();
      else if (event < 12) world.read();
      else if (event < 120) world.write();
      else draw.pick(world.pipes).shift()?.();
    }
    while (world.pipes.some(({ length }) => length > 0)) draw.pick(world.pipes).shift()?.();
    assert.deepEqual([world.waiting, world.answered], [0, world.logged], `seed ${seed}`);
    early += world.answeredEarly;
  }
  assert.ok(early > 10_000, `${early} writes were answered before their COMMIT`);
});

test('when a COMMIT is overdue only who asked for any data reads; a waiting read can be ended', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const asked: Pipe = [];
  const gate = new ReadGate({ beginReads: (done) => asked.push(done), endReads: assert.fail });
  gate.update(1, false);
  const seen: string[] = [];
  const read = (requestId: string): void =>
    gate.pass({ requestId, mayBeStale: requestId === 'none' }, (refusal) => {
      seen.push(`${requestId} ${refusal?.code ?? 'reads'}`);
    });
  for (const id of ['none', 'weak', 'ended']) read(id);
  assert.deepEqual([gate.cancel('other'), gate.cancel('ended')], [false, true]);
  assert.deepEqual(seen.splice(0), ['ended killed']);
  t.mock.timers.tick(visibleWaitMs);
  read('later');
  assert.deepEqual(seen.splice(0), ['none reads', 'weak not_ready', 'later not_ready']);
  asked.shift()?.();
  read('weak');
  assert.deepEqual(seen, ['weak reads']);
});

test('a restarted leader whose disk fails refuses reads for good; one at an endless entry does not', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const feed = { appliedIndex: logIndex(7), stalledMs: 10 * visibleWaitMs };
  let isWell = false;
  const catchUp = new CatchUp({
    feed,
    lastIndex: () => 9,
    leadsOrIsAlone: () => true,
    writerIsWell: () => isWell,
  });
  const gate = new ReadGate({ beginReads: (done) => done(), endReads: assert.fail });
  const read = (): string => {
    let seen = 'waits';
    gate.update(feed.appliedIndex, catchUp.isBehind);
    gate.pass({ requestId: 'r', mayBeStale: false }, (refusal) => {
      seen = refusal?.code ?? 'reads';
    });
    return seen;
  };
  assert.equal(read(), 'waits');
  t.mock.timers.tick(10 * visibleWaitMs);
  assert.equal(read(), 'not_ready');
  isWell = true;
  assert.equal(read(), 'reads');
  feed.stalledMs = 0;
  assert.equal(read(), 'waits');
  feed.appliedIndex = logIndex(9);
  assert.equal(read(), 'reads');
});
