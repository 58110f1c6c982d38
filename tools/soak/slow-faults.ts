// The faults in which something is slow or never answers, for each path and link of a node.
import { join } from 'node:path';
import type { Calls, FileFault, FileFaults } from '#test/e2e/support/file-faults.ts';
import {
  type Fault,
  type FaultContext,
  hold,
  leaderOf,
  mostlyMakeLeader,
  nodeName,
  randomVictim,
} from './faults.ts';
import type { Direction } from './network.ts';

interface Target {
  readonly name: string;
  /** `node` is the directory of the node that makes the calls. */
  readonly calls: (node: string, context: FaultContext) => Calls;
  /** Whether writes depend on it. If not, the fault strikes all nodes at once. */
  readonly isEssential: boolean;
}

const inNode =
  (path: string) =>
  (node: string): Calls => ({ path: join(node, path) });

const targets: readonly Target[] = [
  { name: 'data directory', calls: inNode('data'), isEssential: true },
  { name: 'syncs', calls: (node) => ({ path: node, kinds: ['sync'] }), isEssential: true },
  { name: 'Raft log', calls: inNode('data/raft'), isEssential: true },
  { name: 'database', calls: inNode('data/db'), isEssential: true },
  { name: 'captured changes', calls: inNode('data/changes'), isEssential: true },
  // A login that cannot be audited may not write.
  { name: 'audit log', calls: inNode('data/audit'), isEssential: true },
  { name: 'standard error', calls: () => ({ path: '/dev/stderr' }), isEssential: false },
  { name: 'store', calls: (_, { archive }) => ({ path: archive }), isEssential: false },
  { name: 'store file', calls: (_, { storeFile }) => ({ path: storeFile }), isEssential: false },
  { name: 'auth file', calls: inNode('auth.json'), isEssential: false },
  { name: 'certificates', calls: inNode('certs'), isEssential: false },
  { name: 'CA keys', calls: inNode('authority'), isEssential: false },
];

const chooseVictim = async (context: FaultContext): Promise<number> => {
  const index = randomVictim(context);
  await mostlyMakeLeader(context, index);
  return index;
};

const describeVictims = async (
  context: FaultContext,
  victims: readonly number[],
): Promise<string> =>
  `${victims.map(nodeName).join(', ')} (${nodeName(await leaderOf(context))} leads)`;

const strikePath = async (
  context: FaultContext,
  { calls, isEssential }: Target,
  inject: (files: FileFaults, calls: Calls) => FileFault,
): Promise<string> => {
  const { cluster } = context;
  const victims = isEssential ? [await chooseVictim(context)] : cluster.indexes;
  const names = await describeVictims(context, victims);
  const faults = victims.map((index) =>
    inject(context.filesOf(index), calls(cluster.node(index).directory, context)),
  );
  // A reload reads the configured files, and writes to the log and the audit log.
  for (const pid of victims.map((index) => cluster.node(index).pid))
    if (pid !== 0) process.kill(pid, 'SIGHUP');
  const duration = await hold(context);
  for (const fault of faults) fault.heal();
  const { length } = faults.flatMap((fault) => fault.matches());
  if (length === 0) throw new Error(`no call of ${names} met the fault`);
  return `${length} calls of ${names} ${duration}`;
};

const slowPath = async (context: FaultContext, target: Target): Promise<string> => {
  const ms = 50 + context.randomInteger(2000);
  return `by ${ms} ms, ${await strikePath(context, target, (files, calls) => files.delay(calls, ms))}`;
};

const strikeLink = async (
  context: FaultContext,
  inject: (index: number, direction: Direction) => Disposable,
): Promise<string> => {
  const index = await chooseVictim(context);
  const name = await describeVictims(context, [index]);
  const direction = context.randomInteger(2) === 0 ? 'from' : 'to';
  using _fault = inject(index, direction);
  return `${direction} ${name} ${await hold(context)}`;
};

const slowLink = async (context: FaultContext): Promise<string> => {
  const kbit = 200 + context.randomInteger(2000);
  const detail = await strikeLink(context, (index, direction) =>
    context.network.throttle(index, direction, kbit),
  );
  return `${kbit} kbit/s ${detail}`;
};

const dropPackets =
  (bytesMax: number) =>
  (context: FaultContext): Promise<string> =>
    strikeLink(context, (index, direction) =>
      context.network.dropLarger(index, direction, bytesMax),
    );

export const slowFaults: readonly Fault[] = [
  ...targets.flatMap((target): readonly Fault[] => [
    { name: `slow ${target.name}`, weight: 1, run: (context) => slowPath(context, target) },
    {
      name: `hung ${target.name}`,
      weight: 1,
      run: (context) => strikePath(context, target, (files, calls) => files.hang(calls)),
    },
  ]),
  { name: 'slow link', weight: 2, run: slowLink },
  // Only ARP's packets are this small.
  { name: 'hung link', weight: 1, run: dropPackets(50) },
  { name: 'link that drops large packets', weight: 2, run: dropPackets(1400) },
];
