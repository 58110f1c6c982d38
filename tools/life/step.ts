// What a step of the life test is, and what it works with.
import type { RandomInteger } from '../soak/seeded-random.ts';
import type { Application } from './application.ts';
import type { Oracle } from './oracle.ts';
import type { Site } from './site.ts';
import type { Terminal } from './terminal.ts';

export interface StepContext {
  readonly site: Site;
  readonly terminal: Terminal;
  /** It is writing when a step begins, and is started again after it. */
  readonly application: Application;
  readonly oracle: Oracle;
  readonly randomInteger: RandomInteger;
}

export interface Step {
  readonly name: string;
  /** The cluster first grows or shrinks into this range. */
  readonly votersMin?: number;
  readonly votersMax?: number;
  /** Leaves a cluster that should be safe, and returns what it chose. Throws a finding. */
  readonly run: (context: StepContext) => Promise<string>;
}
