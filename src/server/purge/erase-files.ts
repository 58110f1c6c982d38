// A member's last step of a purge: it deletes every file that is older than the VACUUM, unless
// something still needs it. Each place returns what is left there, or undefined once it is clean.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { filesBelow, removeTree } from '#base/io/file-streams.ts';
import { pollUntil } from '#base/io/timers.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { hasOtherGenerations, vacuumedAt, workingDirectories } from '#db/storage/generations.ts';
import type { LogIndex } from '#raft/types.ts';
import type { RaftNode } from '#server/raft-node.ts';

export interface Erasure {
  /** The last entry of the log's sealed files. */
  readonly sealedIndex: LogIndex;
  /** The node has applied this VACUUM. */
  readonly vacuumIndex: number;
  readonly waitMs: number;
}

type WaitFor = (condition: () => boolean | Promise<boolean>) => Promise<boolean>;
type Leftover = string | undefined;

const pollMs = 250;

/** What `keepDiverged` and `rewriteLog` leave for the operator. */
const setAsideName = /^(?:diverged|raft\.(?:new|ready|before-.+))$/;

/** Erases all that it can. @throws CodedError `not_ready`, which names what is left */
export const eraseFiles = async (node: RaftNode, erasure: Erasure): Promise<void> => {
  const waitFor: WaitFor = (condition) =>
    pollUntil(condition, erasure.waitMs, node.effects.clock, pollMs);
  const places = await Promise.all([
    eraseDatabases(node, erasure),
    eraseLog(node, erasure, waitFor),
    eraseChanges(node, erasure, waitFor),
    waitForWorkingCopies(node, waitFor),
  ]);
  const leftovers = places.filter((leftover) => leftover !== undefined);
  if (leftovers.length > 0) throw new CodedError('not_ready', leftovers.join('; '));
};

const eraseDatabases = async (node: RaftNode, { vacuumIndex }: Erasure): Promise<Leftover> => {
  const { data } = node.config.node;
  const { files } = node.effects;
  // A snapshot proves nothing either, because its sender may have skipped the VACUUM.
  if ((vacuumedAt(currentDatabaseFiles(data, files).database) ?? 0) < vacuumIndex)
    return 'it has skipped the VACUUM: its disk has no space for a second copy of the database, or a snapshot or load took its place';
  await node.supervisor.reap();
  for (const name of files.list(data)) {
    if (setAsideName.test(name)) await removeTree(join(data, name));
  }
  return hasOtherGenerations(data, files) ? 'its directory db has other databases' : undefined;
};

const eraseLog = async (
  { backups, compactor, raftLog }: RaftNode,
  { sealedIndex }: Erasure,
  waitFor: WaitFor,
): Promise<Leftover> => {
  // The compactor alone would give up unarchived entries when disk space is low.
  const isArchived = (): boolean =>
    backups === undefined || backups.archiver.status().archived_index > sealedIndex;
  // The log's thread answers the read after it has deleted the files.
  const isErased = async (): Promise<boolean> =>
    isArchived() &&
    (await compactor.discardThrough(sealedIndex)) &&
    (await raftLog.read(sealedIndex, 1)).length === 0;
  if (await waitFor(isErased)) return undefined;
  return `its log stays until ${isArchived() ? 'the other members have' : 'the archive has'} the entries through ${sealedIndex + 1}`;
};

const eraseChanges = async (
  { webhook, supervisor }: RaftNode,
  { sealedIndex }: Erasure,
  waitFor: WaitFor,
): Promise<Leftover> => {
  const unneededIndex = (): number => Math.min(sealedIndex, webhook?.deliveredIndex ?? sealedIndex);
  await waitFor(() => unneededIndex() === sealedIndex);
  const index = unneededIndex();
  const problem = (await supervisor.current?.calls.eraseChanges(index)) ?? 'the writer is starting';
  if (problem !== '') return `its captured changes were not erased: ${problem}`;
  if (index === sealedIndex) return undefined;
  return `its captured changes after entry ${index} stay until the webhook has delivered them`;
};

/** Jobs delete their own copies. Those that start from now on copy the vacuumed database. */
const waitForWorkingCopies = async (node: RaftNode, waitFor: WaitFor): Promise<Leftover> => {
  const listings = await Promise.all(workingDirectories(node.config.node.data).map(filesBelow));
  let paths = listings.flat();
  const areGone = (): boolean => {
    paths = paths.filter((path) => node.effects.files.status(path) !== undefined);
    return paths.length === 0;
  };
  if (await waitFor(areGone)) return undefined;
  return `${paths[0]} stays until its backup, drill, load or snapshot ends, or the node restarts`;
};
