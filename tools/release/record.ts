// Runs the checks of a release, and keeps a record of every run. A later run never replaces an
// earlier one, so a check that passed only at its second attempt shows as such.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatTable } from '#base/text/table.ts';
import type { Check } from './checks.ts';

/** One line of record.jsonl. */
export interface CheckRun extends Check {
  /** Ends in `-modified` if the working tree differed from it, or changed during the run. */
  readonly commit: string;
  /** Null if the check takes none: its seeds are fixed, or follow from the commit. */
  readonly seed: number | null;
  /** RFC 3339. */
  readonly started: string;
  readonly seconds: number;
  readonly result: 'passed' | 'failed';
  /** The file with its output, beside the record. */
  readonly log: string;
}

export class ReleaseRecord {
  readonly path: string;
  readonly #root: string;
  readonly #directory: string;

  /** @param root a Git checkout, whose build/release gets the record and the logs */
  constructor(root: string) {
    this.#root = root;
    this.#directory = join(root, 'build', 'release');
    this.path = join(this.#directory, 'record.jsonl');
    mkdirSync(this.#directory, { recursive: true });
  }

  /** Runs a check to its end, and records it. `print` gets its output as that arrives. */
  async run(check: Check, seed: number, print: (output: Buffer) => void): Promise<CheckRun> {
    const commit = this.#currentCommit();
    const started = new Date();
    const log = `${check.name}-${started.toISOString().replaceAll(':', '')}.log`;
    const child = spawn('sh', ['-c', check.command], {
      cwd: this.#root,
      env: { ...process.env, SEED: String(seed) },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (output: Buffer) => {
        appendFileSync(join(this.#directory, log), output);
        print(output);
      });
    }
    const [code] = await once(child, 'close');
    const run: CheckRun = {
      ...check,
      commit:
        commit === this.#currentCommit() ? commit : commit.replace(/(-modified)?$/, '-modified'),
      seed: check.command.includes('$SEED') ? seed : null,
      started: started.toISOString(),
      seconds: Math.round((Date.now() - started.getTime()) / 1000),
      result: code === 0 ? 'passed' : 'failed',
      log,
    };
    appendFileSync(this.path, `${JSON.stringify(run)}\n`);
    return run;
  }

  /** A table of the last run of each check, which marks those of another commit than HEAD. */
  describe(checks: readonly Check[]): string {
    const lines = existsSync(this.path) ? readFileSync(this.path, 'utf8').trim().split('\n') : [];
    const runs = lines.map((line): CheckRun => JSON.parse(line));
    const current = this.#currentCommit();
    const rows = checks.map(({ name }) => {
      const attempts = runs.filter((run) => run.name === name);
      const last = attempts.at(-1);
      if (last === undefined) return [name, 'not run'];
      // Two modified trees of one commit may differ.
      const isCurrent = last.commit === current && !current.endsWith('-modified');
      const commit = isCurrent ? last.commit : `${last.commit} (not current)`;
      const failures = attempts.filter(({ result }) => result === 'failed').length;
      return [
        name,
        last.result,
        commit,
        `${last.seed ?? '-'}`,
        `${last.seconds}`,
        `${failures} of ${attempts.length}`,
      ];
    });
    return formatTable([['CHECK', 'RESULT', 'COMMIT', 'SEED', 'SECONDS', 'FAILED RUNS'], ...rows]);
  }

  #currentCommit(): string {
    const git = (...parameters: readonly string[]): string =>
      execFileSync('git', parameters, { cwd: this.#root, encoding: 'utf8' }).trim();
    return (
      git('rev-parse', '--short=8', 'HEAD') +
      (git('status', '--porcelain') === '' ? '' : '-modified')
    );
  }
}
