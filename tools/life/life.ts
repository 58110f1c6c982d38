// One cluster's life: a chain of procedures and mistakes, with the oracle's checks after each.
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '#base/errors.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { type RandomInteger, seededRandom } from '../soak/seeded-random.ts';
import { Application } from './application.ts';
import { mistakes } from './mistakes.ts';
import { Oracle } from './oracle.ts';
import { grow, procedures, shrink } from './procedures.ts';
import { addressCount, Site } from './site.ts';
import type { Step, StepContext } from './step.ts';
import { Terminal } from './terminal.ts';

/** Waits for the alarms of the nodes' periodic checks, which other steps are too short for. */
const rest: Step = {
  name: 'rest',
  run: async ({ site, terminal, oracle }) => {
    await oracle.requireQuiet();
    await terminal.run('check', '--config', site.pick().pathOf('node.yaml'));
    return 'no alarm';
  },
};

const allSteps = [...procedures, ...mistakes, rest];
export const stepNames = allSteps.map(({ name }) => name);

export interface LifeOptions {
  /** Chooses the steps, and the nodes that they act on. Timing and elections still vary. */
  readonly seed: number;
  /** How many steps to draw, or the names of the steps to take. */
  readonly steps: number | readonly string[];
  readonly log: (line: string) => void;
}

export interface LifeResult {
  /** Includes those that only gave the cluster the size for the next. */
  readonly cleanSteps: number;
  /** What ended the run, and where its data and logs are kept. */
  readonly finding?: string;
}

/** Runs until the first finding. Leaves no process. */
export const runLife = async ({ seed, steps, log }: LifeOptions): Promise<LifeResult> => {
  const randomInteger = seededRandom(seed);
  const wanted = typeof steps === 'number' ? drawSteps(randomInteger) : steps.map(stepNamed);
  const stepsMax = typeof steps === 'number' ? steps : Infinity;
  const directory = mkdtempSync(join(tmpdir(), 'stockade-life-'));
  const terminal = new Terminal(directory, log);
  const portBase = await freePortBase(addressCount);
  const site = new Site({ directory, portBase, terminal, randomInteger });
  const application = new Application(site);
  const oracle = new Oracle(site, application, terminal);
  const context = { site, terminal, application, oracle, randomInteger };

  let cleanSteps = 0;
  let stage = 'the first start';
  try {
    await using running = new AsyncDisposableStack();
    running.defer(async () => void (await Promise.all([terminal.close(), application.stop()])));
    await site.startProduction();
    await application.execute('CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY)');
    application.start();
    await application.nextWrite();
    for (const step of withResizing(wanted, site)) {
      stage = `step ${cleanSteps + 1}, ${step.name}`;
      log(`${stage}: ${await takeStep(step, context)}`);
      cleanSteps += 1;
      if (cleanSteps === stepsMax) break;
    }
    stage = 'the verification of all ranges';
    await terminal.run('backups', 'verify', '--store', site.storeFile);
  } catch (error) {
    const transcript = join(directory, 'transcript.log');
    writeFileSync(transcript, terminal.transcript);
    return { cleanSteps, finding: `${stage}: ${messageOf(error)}\nSee ${transcript}` };
  }
  removeDirectory(directory);
  return { cleanSteps };
};

/** Returns a line for the log. */
const takeStep = async (step: Step, context: StepContext): Promise<string> => {
  const startMs = performance.now();
  await context.site.maybeCompactLogs();
  const detail = await step.run(context);
  context.application.start();
  await context.oracle.requireSafe();
  const seconds = Math.round((performance.now() - startMs) / 1000);
  return `${detail} (${seconds} s, voters: ${context.site.voters.length})`;
};

const stepNamed = (name: string): Step => {
  const step = allSteps.find((one) => one.name === name);
  if (step === undefined) throw new Error(`${name} is not one of ${stepNames.join(', ')}`);
  return step;
};

/** Every step comes once before any is repeated, so about 30 steps cover them all. */
function* drawSteps(randomInteger: RandomInteger): Generator<Step> {
  for (;;) {
    const remaining = [...allSteps];
    while (remaining.length > 0) yield* remaining.splice(randomInteger(remaining.length), 1);
  }
}

/** Precedes each step with those that give the cluster the size for it. */
function* withResizing(steps: Iterable<Step>, site: Site): Generator<Step> {
  for (const step of steps) {
    while (site.voters.length < (step.votersMin ?? 1)) yield grow;
    while (site.voters.length > (step.votersMax ?? Infinity)) yield shrink;
    yield step;
  }
}
