// An operator's terminal: a directory, a kubeconfig with its own namespace, and the guide.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';

const root = join(import.meta.dirname, '..', '..');
const guide = readFileSync(join(root, 'docs/guides/kubernetes.md'), 'utf8');
const waitMsMax = 10 * 60_000;

const prelude = `set -eo pipefail
stockade-certs() { '${process.execPath}' '${root}/certs-tool/main.ts' "$@"; }
`;

export const say = (text: string): void =>
  void process.stdout.write(`${new Date().toISOString().slice(11, 19)} ${text}\n`);

/** The guide's block of commands that is marked with `run=NAME`. */
export const commandsOf = (name: string): string =>
  guide.split(`\`\`\`sh run=${name}\n`)[1]?.split('\n```')[0] ??
  assert.fail(`the guide lacks ${name}`);

/** Repeats `check` until it no longer throws. */
export const waitUntil = async (what: string, check: () => Promise<unknown>): Promise<void> => {
  say(`  waiting until ${what}`);
  const deadlineMs = performance.now() + waitMsMax;
  for (let attempt = 1; ; attempt++) {
    try {
      await check();
      return;
    } catch (error) {
      if (performance.now() > deadlineMs) throw error;
      if (attempt % 15 === 0)
        say(`  still waiting: ${String(error).replace(/\s+/g, ' ').slice(0, 250)}`);
    }
    await setTimeout(4000);
  }
};

export class Operator {
  readonly directory = mkdtempSync(join(tmpdir(), 'stockade-kubernetes-'));
  /** Includes the variables that the guide's commands use. */
  readonly environment: NodeJS.ProcessEnv;

  constructor(variables: Readonly<Record<string, string>>) {
    symlinkSync(join(root, 'config'), join(this.directory, 'config'));
    const KUBECONFIG = join(this.directory, 'kubeconfig');
    // Helm's variables could name another namespace or cluster.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HELM_'));
    this.environment = { ...Object.fromEntries(inherited), ...variables, KUBECONFIG };
  }

  /** Resolves to the standard output. Rejects, with all output, if a command fails. */
  async read(commands: string, input = ''): Promise<string> {
    const running = promisify(execFile)('bash', ['-c', prelude + commands], {
      cwd: this.directory,
      env: this.environment,
      timeout: waitMsMax,
      maxBuffer: 2 ** 26,
    });
    running.child.stdin?.on('error', () => undefined).end(input);
    const { stdout } = await running.catch((error: { stdout: string; stderr: string }) => {
      throw new Error(`failed: ${commands}\n${error.stdout}${error.stderr}`);
    });
    return stdout.trim();
  }

  /** Like `read`, and shows the commands. */
  run(commands: string): Promise<string> {
    for (const line of commands.split('\n')) say(`  $ ${line}`);
    return this.read(commands);
  }

  /** Runs a block of the guide. */
  follow(name: string): Promise<string> {
    return this.run(commandsOf(name));
  }

  /** Installs as the guide does, with the file in the variable `VALUES` if there is one. */
  install(): Promise<string> {
    const option = this.environment['VALUES'] === undefined ? '' : ' --values "$VALUES"';
    return this.run(commandsOf('install') + option);
  }

  /** Runs commands that do not end by themselves, until the result is disposed. */
  start(commands: string): Disposable {
    const child = spawn('bash', ['-c', prelude + commands], {
      cwd: this.directory,
      env: this.environment,
      stdio: ['ignore', 'ignore', 'inherit'],
      detached: true,
    });
    return {
      [Symbol.dispose]: () => {
        if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid);
      },
    };
  }

  secret(name: string, key: string): Promise<string> {
    return this.read(
      `kubectl get secret ${name} -o go-template='{{index .data "${key}" | base64decode}}'`,
    );
  }
}
