// Tells an operator who recovers a quorum whether the archive has writes that the survivors lack.
import { resolve } from 'node:path';
import { originOfRun, runEndOf } from '#backup/forks/compare-log.ts';
import { forkedTimelines, withSharedPast } from '#backup/forks/histories.ts';
import { describeStore } from '#backup/store/backup-store.ts';
import { type Catalog, type Run, readCatalog } from '#backup/store/catalog.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import { withStore } from '#backup/store/open-store.ts';
import { print, report } from '#base/command-line/process-io.ts';
import { CodedError, describeFailure } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { configFileOf, type Target } from '#cli/cluster/node-directory.ts';
import { readTargetConfig } from '#cli/node-config.ts';
import { quotePath } from '#cli/quote-path.ts';
import { logIndex } from '#raft/types.ts';
import type { StoppedNode } from '#server/recovery/stopped-node.ts';
import { findStore } from './store-options.ts';

/** The store may have been lost with the nodes, and must not hold up their recovery. */
const listingMsMax = 30_000;

/** The absolute paths of a store file, and of a node.yaml if a replay needs its extensions. */
interface StoreFiles {
  readonly store: string;
  readonly config?: string;
}

/**
 * Prints the result, or why there is none. Never rejects.
 *
 * @param storeFile by default, that of the first target that has one
 */
export const compareWithStore = async (
  nodes: readonly StoppedNode[],
  targets: readonly Target[],
  storeFile: string | undefined,
): Promise<void> => {
  try {
    await compare(
      nodes,
      storeFile === undefined ? configuredStore(targets) : { store: resolve(storeFile) },
    );
  } catch (error) {
    print(`The backup store was not checked for newer writes: ${describeFailure(error)}`);
  }
};

const configuredStore = (targets: readonly Target[]): StoreFiles => {
  for (const target of targets) {
    const config = configFileOf(target);
    if (systemFiles.status(config) === undefined) continue;
    const { backup, db } = readTargetConfig(target);
    const { store } = backup.auto;
    if (store !== undefined) return { store, ...(db.extensions.length > 0 && { config }) };
  }
  throw new CodedError('not_found', 'no node.yaml with backup.auto.store was found', {
    hint: 'If the cluster has one, add --store FILE.',
  });
};

const compare = async (nodes: readonly StoppedNode[], files: StoreFiles): Promise<void> => {
  // The election after the recovery picks this log.
  const [node] = nodes.toSorted(
    (left, right) => right.lastTerm - left.lastTerm || right.lastIndex - left.lastIndex,
  );
  if (node === undefined) return;
  const cluster = shortClusterId(node.record.origin?.cluster ?? node.identity.cluster);
  const settings = findStore({ store: files.store });
  report(`comparing with the backup store ${describeStore(settings)}`);
  const signal = AbortSignal.timeout(listingMsMax);
  const catalog = await withStore(settings, (store) => readCatalog(store, cluster), signal);
  const runs = newestStates(catalog, cluster);
  if (runs.length === 0) {
    throw new CodedError('not_found', `${describeStore(settings)} has no backup of this cluster`, {
      hint: 'Check that it is mounted, or add --store FILE.',
    });
  }
  for (const run of runs) {
    const { timeline, lastIndex } = run;
    const state = `timeline ${timeline} ends at entry ${lastIndex}`;
    if (await hasEndOf(node, run)) {
      print(`The backup store is not ahead: ${state}, which ${node.identity.name} has.`);
      continue;
    }
    const hasLaterEntries = run !== catalog.runs.findLast((one) => one.timeline === timeline);
    const needsKey = settings.recipients !== undefined && settings.identityFile === undefined;
    const options = [
      `--timeline ${timeline} --cluster ${cluster} --store ${quotePath(files.store)}`,
      ...(hasLaterEntries ? [`--before ${lastIndex + 1}`] : []),
      ...(files.config === undefined ? [] : [`--config ${quotePath(files.config)}`]),
      ...(needsKey ? ['--identity KEYFILE'] : []),
      `--output timeline-${timeline}.sqlite`,
    ];
    print(`The backup store is ahead: ${state}, which ${node.identity.name} lacks.`);
    print(
      'Unless another survivor has it, a recovery drops archived writes. Save that state with:',
    );
    print(`  stockade restore ${options.join(' ')}`);
    print(
      'Loading that file replaces all writes since the recovery, so do it before clients write.',
    );
  }
};

/** The newest run that can be restored, of each history. */
const newestStates = (catalog: Catalog, cluster: string): readonly Run[] => {
  const runs = catalog.runs.filter((run) => withSharedPast(catalog, run).backups.length > 0);
  const forked = forkedTimelines(catalog, cluster);
  if (forked.length === 0) return runs.slice(-1);
  return forked.flatMap((timeline) => runs.findLast((run) => run.timeline === timeline) ?? []);
};

/** A log can be long enough, and yet end with entries that were never committed. */
const hasEndOf = async (node: StoppedNode, run: Run): Promise<boolean> => {
  const { lastIndex, lastTerm: term, stopped } = node;
  if (run.lastIndex > lastIndex) return false;
  const read = async (index: number, bytesMax: number) =>
    index > stopped.log.recovered.compactedIndex ? stopped.log.read(logIndex(index), bytesMax) : [];
  const end = runEndOf(run);
  return end === undefined || (await originOfRun(end, { lastIndex, term, read })) !== 'foreign';
};
