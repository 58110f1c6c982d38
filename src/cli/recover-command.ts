// `stockade recover`: offline repair of the data directories of stopped nodes. It is a dry run
// unless --apply is given.

import { Option } from '@commander-js/extra-typings';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { integerIn, splitList } from '#base/command-line/parsers.ts';
import { print } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { formatTable } from '#base/text/table.ts';
import { compareWithStore } from '#cli/backups/compare-store.ts';
import { storeOption } from '#cli/backups/store-options.ts';
import { epochOf } from '#config/data-directory/epoch.ts';
import { hasSegments } from '#config/data-directory/lost-log.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { inspectDatabase } from '#server/recovery/inspect-database.ts';
import { neutralize, planNeutralize } from '#server/recovery/neutralize.ts';
import {
  beginEpoch,
  type EpochPlan,
  planEpoch,
  type Survivor,
} from '#server/recovery/new-epoch.ts';
import { finishRewrite } from '#server/recovery/rewrite-log.ts';
import { openStoppedNode, type StoppedNode } from '#server/recovery/stopped-node.ts';
import type { Target } from './cluster/node-directory.ts';
import { dataDirectoriesOf, findTarget, type TargetOptions, targetCommand } from './target.ts';

/** The nodes that the arguments and the options name, or else the default. */
const findTargets = (paths: readonly string[], options: TargetOptions): readonly Target[] => {
  const targets = paths.map((data) => findTarget({ data }));
  const hasOption = (options.data ?? options.config ?? options.server) !== undefined;
  if (hasOption || paths.length === 0) targets.push(findTarget(options));
  return targets;
};

/** Opening an unused directory would create a log and a database without the node's settings. */
const requireStarted = (directory: string): void => {
  const { files } = systemEffects;
  if (readDirectoryIdentity(directory, files).hasLog || hasSegments(directory, files)) return;
  throw new CodedError('recovery_refused', `the node of ${directory} has never run`, {
    hint: 'It holds nothing to recover: name the directories of nodes that have run.',
  });
};

export const recoverCommand = targetCommand('recover')
  .description('repair stopped nodes after a lost quorum or an entry that cannot be applied')
  .argument('[DIR...]', 'the directories of several nodes, each as in --data')
  .option(
    '--voters <NAMES>',
    'after a permanent loss of quorum, start a new epoch with these voters',
    splitList,
  )
  .option('--read-replicas <NAMES>', 'with --voters: the surviving read replicas', splitList)
  .addOption(
    new Option('--neutralize <INDEX>', 'replace this entry with one that records an error')
      .argParser(integerIn(1))
      .conflicts('voters'),
  )
  .option(
    '--expect <HASH>',
    'with --neutralize: the hash that another machine printed for the entry',
  )
  .addOption(storeOption)
  .option('--apply', 'make the changes; the default is a dry run')
  .addHelpText('after', '\nExample: stockade recover /var/lib/stockade/node/data --voters n1,n3')
  .action(async (directories, options) => {
    const targets = findTargets(directories, options);
    const nodes: StoppedNode[] = [];
    try {
      for (const directory of (await Promise.all(targets.map(dataDirectoriesOf))).flat()) {
        finishRewrite(directory, systemEffects.files);
        requireStarted(directory);
        nodes.push(await openStoppedNode(directory, systemEffects, inspectDatabase));
      }
      requireOneCluster(nodes);
      print(formatDirectories(nodes));
      if (options.neutralize !== undefined) await runNeutralize(nodes, options.neutralize, options);
      else await compareWithStore(nodes, targets, options.store);
      if (options.voters !== undefined) await runEpoch(nodes, options);
    } finally {
      for (const node of nodes) await node.close();
    }
  });

type RecoverOptions = ReturnType<typeof recoverCommand.opts>;

const requireOneCluster = (nodes: readonly StoppedNode[]): void => {
  const clusters = new Set(nodes.map(({ identity }) => identity.cluster));
  const members = new Set(nodes.map(({ identity }) => identity.name));
  if (clusters.size === 1 && members.size === nodes.length) return;
  throw new CodedError(
    'recovery_refused',
    'these directories do not belong to distinct nodes of one cluster',
    {
      hint: 'List each directory once. All must belong to one cluster.',
    },
  );
};

const runNeutralize = async (
  nodes: readonly StoppedNode[],
  index: number,
  options: RecoverOptions,
): Promise<void> => {
  const plan = await planNeutralize(nodes, index);
  print(`entry ${index} has term ${plan.term} and hash ${plan.digest}`);
  if (plan.found.every(({ isNeutral }) => isNeutral)) {
    print('it is neutral already');
    return;
  }
  const expected = options.expect ?? '';
  if (expected !== '' && expected !== plan.digest) {
    throw new CodedError('recovery_refused', `the hash of the local entry is not ${expected}`, {
      hint: 'The machines have different entries at this index. Do not neutralize either.',
    });
  }
  if (!plan.isMajority && expected === '') {
    print(
      `these directories belong to less than a majority of the voters (${plan.voters.join(', ')}).`,
    );
    print(
      'Specify more directories. If they are on other machines, inspect all of them first; then run',
    );
    print('this on a majority of them:');
    print(`  stockade recover DIR --neutralize ${index} --expect ${plan.digest} --apply`);
    process.exitCode = exitCodes.safetyCheck;
    return;
  }
  if (!options.apply) {
    print('it would be replaced by an entry that only records an error; add --apply to do so');
    return;
  }
  await neutralize(plan, systemEffects.files);
  print(`entry ${index} is neutral in ${nodes.map(({ directory }) => directory).join(' and ')}`);
  const when = plan.isMajority ? 'now, these' : 'when this is done on a majority, those';
  print(`Start the nodes ${when} first. A node that was left out gets a snapshot by itself.`);
};

const runEpoch = async (nodes: readonly StoppedNode[], options: RecoverOptions): Promise<void> => {
  const survivors: readonly Survivor[] = [
    ...(options.voters ?? []).map((name) => ({ name, voter: true })),
    ...(options.readReplicas ?? []).map((name) => ({ name, voter: false })),
  ];
  const plans = nodes.map((node): [StoppedNode, EpochPlan] => [
    node,
    planEpoch(node, node.identity.name, survivors),
  ]);
  const [first] = plans;
  if (first === undefined) return;
  const [, { epoch, fenced, lifted, denied }] = first;
  print(`epoch ${epoch} would begin with ${survivors.map(({ name }) => name).join(', ')}`);
  if (fenced.length > 0) {
    print(
      `permanently excluded: ${fenced.join(', ')} (their disks and keys; the names can be reused)`,
    );
  }
  const stillDenied = denied.map(({ name, serial }) => name || `certificate ${serial}`);
  if (lifted.length > 0) {
    print(`no longer denied, because a voter would be blocked: ${lifted.join(', ')}`);
  }
  if (stillDenied.length > 0) print(`still denied: ${stillDenied.join(', ')}`);
  if (!options.apply) {
    print(
      'Writes that only the excluded nodes have will be lost. Make sure that they are stopped, then add --apply.',
    );
    return;
  }
  for (const [node, plan] of plans) {
    await beginEpoch(node.stopped, node.stopped.log.recovered, plan);
    print(`${node.directory} is in epoch ${plan.epoch}${plan.isDone ? ' already' : ''}`);
  }
  const localNames = new Set(nodes.map(({ identity }) => `${identity.name}`));
  const remoteNames = survivors.filter(({ name }) => !localNames.has(name)).map(({ name }) => name);
  if (remoteNames.length > 0) {
    print(
      `Run the same command on the directory of ${remoteNames.join(' and ')}, before any is started.`,
    );
  }
  print('Start the survivors. Add replacement nodes with: stockade admit NAME, then join.');
};

const headings = ['node', 'epoch', 'last entry', 'its term', 'committed', 'applied', 'voters'];

const rowOf = (node: StoppedNode): readonly string[] => {
  const { identity, lastIndex, lastTerm, stopped, writer, membership } = node;
  return [
    identity.name,
    String(epochOf(lastTerm)),
    String(lastIndex),
    String(lastTerm),
    String(stopped.log.recovered.hardState.commitIndex),
    String(writer.state.appliedIndex),
    membership.voters.join(','),
  ];
};

/** One row per directory. `committed` is the last commit index that the node persisted. */
const formatDirectories = (nodes: readonly StoppedNode[]): string =>
  formatTable([headings, ...nodes.map(rowOf)]).trimEnd();
