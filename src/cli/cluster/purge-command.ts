// `stockade purge`: takes all members through the steps that server/purge/purge.ts describes.

import { Option } from '@commander-js/extra-typings';
import { durationIn } from '#base/command-line/parsers.ts';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError, describeFailure, toCodedError } from '#base/errors.ts';
import { confirm } from '#cli/confirm.ts';
import { targetCommand, withTargetNode } from '#cli/target.ts';
import type { PurgeResult, PurgeStep } from '#cluster/peers/purge-messages.ts';
import type { AdminStatus } from '#protocol/admin-rpc.ts';
import type { AdminClient } from './admin-client.ts';

const progressIntervalMs = 5000;

const warnings = [
  'writes will wait while every member rewrites its database',
  'captured changes are dropped, and so are databases and logs that a repair has set aside',
];

const beyondReach = [
  "the disks' free blocks and snapshots, swap, and the memory of running processes",
  'old versions of objects in a bucket',
  'backups and dumps that you have saved, and the disks of removed members',
  'what clients and consumers of changes have received, and what logs have recorded',
];

const activities: Readonly<Record<PurgeStep['kind'], string>> = {
  seal: 'starting a new log file',
  rewrite: 'checking full-text indexes and foreign keys, and rewriting the database',
  erase: 'erasing old files',
  backup: 'starting a backup',
};

export const purgeCommand = targetCommand('purge')
  .description('remove deleted data from the files of every member; run it on a voter')
  .option('--force', 'do not ask for a confirmation')
  .addOption(
    new Option('--wait <DURATION>', 'how long to wait for a member, the archive or the webhook')
      .argParser(durationIn('1s', '1h'))
      .default(60_000, '1m'),
  )
  .addHelpText('after', '\nExample: stockade purge --force')
  .action(({ force, wait, ...target }) =>
    withTargetNode(target, async (node) => {
      requireAbleToPurge(await node.status());
      for (const warning of warnings) inform(warning);
      if (force !== true && !(await confirm('Purge now?'))) {
        throw new CodedError('safety_check', 'the purge was not confirmed; nothing was changed', {
          hint: 'Enter yes, or pass --force.',
        });
      }
      await purge(node, wait);
    }),
  );

const requireAbleToPurge = ({ name, voter, leader }: AdminStatus): void => {
  if (!voter) throw new CodedError('usage', `${name} is not a voter`, { hint: 'Run this on one.' });
  if (leader === '') throw new CodedError('no_leader', 'there is currently no leader');
};

const purge = async (node: AdminClient['node'], waitMs: number): Promise<void> => {
  const status = await node.status();
  // The confirmation may have taken long.
  requireAbleToPurge(status);
  const { leader, members } = status;
  const steps = new Steps(node, waitMs);
  const others = members.map(({ name }) => name).filter((name) => name !== leader);
  const seal = await steps.askOrStop(leader, 'seal', 0);
  const sealed = [leader, ...(await steps.askAll(others, 'seal', seal.index))];
  const vacuum = await steps.askOrStop(leader, 'rewrite', seal.index);
  const erased = await steps.askAll(sealed, 'erase', vacuum.index);
  // Otherwise the backup could copy the deleted data again.
  if (erased.includes(leader)) await steps.askOrStop(leader, 'backup', vacuum.index);

  const names = (await node.status()).members.map(({ name }) => name);
  const purged = vacuum.remaining.length === 0 ? 'purged' : 'purged, except for the places below';
  for (const name of names) {
    const reason = steps.failures.get(name) ?? 'it has joined during the purge.';
    process.stdout.write(`${name}: ${erased.includes(name) ? purged : `NOT purged: ${reason}`}\n`);
  }
  printList('Deleted data can remain in:', steps.remaining);
  printList('A purge does not reach:', beyondReach);
  const unconfirmed = names.filter((name) => !erased.includes(name));
  if (unconfirmed.length > 0) {
    throw new CodedError('not_ready', `the purge is not confirmed by ${unconfirmed.join(', ')}`, {
      hint: 'Remove the cause, and run it again.',
    });
  }
  if (vacuum.hasStaleData !== true) return;
  throw new CodedError(
    'safety_check',
    'the purge has finished, but rows without their parent or stale full-text indexes can still hold deleted data',
    { hint: 'Delete the rows and rebuild the indexes that it has listed, and run it again.' },
  );
};

const printList = (heading: string, items: readonly string[]): void => {
  if (items.length > 0) process.stdout.write(`\n${[heading, ...items].join('\n- ')}\n`);
};

/** Asks members for steps, shows progress, and collects what they report. */
class Steps {
  /** Why a member has not confirmed, by its name. */
  readonly failures = new Map<string, string>();
  readonly remaining: string[] = [];
  readonly #node: AdminClient['node'];
  readonly #waitMs: number;

  constructor(node: AdminClient['node'], waitMs: number) {
    this.#node = node;
    this.#waitMs = waitMs;
  }

  /** For a step without which the purge cannot go on. @throws CodedError */
  askOrStop(member: string, kind: PurgeStep['kind'], index: number): Promise<PurgeResult> {
    return this.#ask(member, kind, index).catch((error: unknown) => {
      const message = `the purge stopped at ${member}: ${describeFailure(error)}`;
      throw new CodedError(toCodedError(error).code, message, { hint: 'Then run it again.' });
    });
  }

  /** Asks all at once, and returns those that have confirmed. */
  async askAll(members: readonly string[], kind: PurgeStep['kind'], index: number) {
    const attempts = members.map((member) =>
      this.#ask(member, kind, index).catch((error: unknown) => {
        this.failures.set(member, describeFailure(error));
      }),
    );
    await Promise.all(attempts);
    return members.filter((member) => !this.failures.has(member));
  }

  async #ask(member: string, kind: PurgeStep['kind'], index: number): Promise<PurgeResult> {
    inform(`${member}: ${activities[kind]}`);
    using _progress = setInterval(
      () => inform(`${member}: still ${activities[kind]}`),
      progressIntervalMs,
    );
    const result = await this.#node.purge({ member, step: { kind, index, waitMs: this.#waitMs } });
    this.remaining.push(...result.remaining);
    return result;
  }
}
