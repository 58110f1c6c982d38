// A scripting language for Raft scenarios. Each block of a file in transcripts/ has command lines,
// `----`, the expected output and an empty line.
//
//   options KEY=NUMBER ...           core options; must precede the first node
//   create A B ... [learner:C ...]   bootstrap a cluster on A; the other nodes are empty
//   led A B ... [learner:C ...]      also elect A, and print only the result
//   add A                            add an empty node that is not a member
//   campaign A | tick A N
//   propose A TEXT | barrier A | read A CONTEXT | transfer A B
//   change A CHANGE:NODE ...         add-voter, add-learner, remove or update; none: leave joint
//   deliver [A->B|KIND] [N]          deliver the N oldest matching messages (default 1)
//   drop [A->B|KIND]                 drop all matching messages
//   stabilize                        deliver until no message is in flight
//   cut A B | isolate A | heal       cut or restore links
//   disk A slow|fast                 slow: writes wait for `sync A`
//   sync A                           sync the oldest pending write
//   restart A [N]                    crash, keeping the N oldest unsynced writes
//   compact A INDEX                  compact A's log
//   snapshot A                       send the snapshot that A last requested
//   status                           print one line per node
import { invariant } from '#base/invariant.ts';
import { describeMembership } from '#raft/describe.ts';
import type { MembershipChange } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import type { ProposeResult, Ready, Refusal } from '#raft/ready.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import { bootstrapContents, type Cluster, command, createCluster } from './cluster.ts';
import { describeMessage, describeReady } from './describe-ready.ts';

/** A scenario. Each call runs one command line and returns its output. */
export interface Transcript {
  run(line: string): readonly string[];
}

const describeRefusal = (refusal: Refusal): string =>
  `refused: ${refusal.kind}${'reason' in refusal ? ` (${refusal.reason})` : ''}`;

const describeProposeResult = (proposed: ProposeResult): string =>
  proposed.kind === 'accepted'
    ? `accepted at ${proposed.index}/${proposed.term}`
    : describeRefusal(proposed.refusal);

const parseChanges = (args: readonly string[]): MembershipChange[] =>
  args.map((arg) => {
    const [kind, node = ''] = arg.split(':');
    invariant(
      kind === 'add-voter' || kind === 'add-learner' || kind === 'remove' || kind === 'update',
      `${arg} is a change`,
    );
    return { kind, node: nodeId(node) };
  });

/** Whether a message matches `arg`, which is `A->B` or a message kind. */
const matcher =
  (arg: string | undefined) =>
  (message: Message): boolean =>
    arg === undefined || arg === message.kind || arg === `${message.from}->${message.to}`;

/** A scenario without nodes. */
export const createTranscript = (): Transcript => {
  let lines: string[] = [];
  let cluster: Cluster | undefined;
  let options: Record<string, number> = {};

  const observer = {
    onReady: (id: string, ready: Ready) => {
      const [head, ...rest] = describeReady(ready);
      lines.push(`${id}: ${head}`, ...rest.map((line) => `${id}:   ${line}`));
    },
    onDeliver: (message: Message) => lines.push(`> ${describeMessage(message)}`),
  };

  const getCluster = (): Cluster => {
    cluster ??= createCluster(options, observer);
    return cluster;
  };

  const raftOf = (name: string) => getCluster().member(name).node.raft;

  const create = (args: readonly string[]): void => {
    const learners = args.filter((arg) => arg.startsWith('learner:')).map((arg) => arg.slice(8));
    const voters = args.filter((arg) => !arg.startsWith('learner:'));
    for (const name of [...voters.slice(1), ...learners]) getCluster().add(name);
    getCluster().add(voters[0] ?? '', bootstrapContents(voters, learners));
  };

  const createWithLeader = (args: readonly string[]): void => {
    create(args);
    getCluster().elect(args[0] ?? '');
    lines = [];
    status();
  };

  const status = (): void => {
    for (const { node } of getCluster().members) lines.push(node.raft.describe());
  };

  const snapshot = (name: string): void => {
    const request = getCluster().member(name).snapshotRequests.pop();
    invariant(request !== undefined, `${name} has requested a snapshot`);
    lines.push(`> snapshot for ${request.to}: ${describeMembership(request.message.membership)}`);
    getCluster().sendSnapshot(request);
  };

  /** Commands that make one call to a node's core and then process its Readys. */
  const coreCommands: Record<
    string,
    (name: string, args: readonly string[]) => string | undefined
  > = {
    campaign: (name) => {
      raftOf(name).campaign();
      return undefined;
    },
    propose: (name, [text = '']) => describeProposeResult(raftOf(name).propose(command(text))),
    barrier: (name) => describeProposeResult(raftOf(name).proposeBarrier()),
    read: (name, [context]) => refusalOf(raftOf(name).readIndex(Number(context))),
    transfer: (name, [to = '']) => refusalOf(raftOf(name).transferLeadership(nodeId(to))),
    change: (name, args) =>
      describeProposeResult(
        raftOf(name).proposeConfiguration(parseChanges(args), new Uint8Array(0)),
      ),
  };

  const refusalOf = (refusal: Refusal | undefined): string | undefined =>
    refusal === undefined ? undefined : describeRefusal(refusal);

  const clusterCommands: Record<string, (args: readonly string[]) => void> = {
    create,
    led: createWithLeader,
    status,
    add: ([name = '']) => void getCluster().add(name),
    tick: ([name = '', times = '1']) => getCluster().tick(name, Number(times)),
    deliver: (args) => {
      const times = Number(args.find((arg) => /^\d+$/.test(arg)) ?? 1);
      const matches = matcher(args.find((arg) => !/^\d+$/.test(arg)));
      for (let count = 0; count < times; count += 1) {
        if (!getCluster().deliverOne(matches)) lines.push('nothing to deliver');
      }
    },
    drop: ([arg]) => {
      const { wire } = getCluster();
      const lost = wire.filter(matcher(arg));
      for (const message of lost) {
        wire.splice(wire.indexOf(message), 1);
        lines.push(`lost: ${describeMessage(message)}`);
      }
    },
    stabilize: () => getCluster().deliverAll(),
    cut: ([from = '', to = '']) => getCluster().cut(from, to),
    isolate: ([name = '']) => getCluster().isolate(name),
    heal: () => getCluster().heal(),
    disk: ([name = '', speed]) => {
      getCluster().member(name).autoSync = speed === 'fast';
      getCluster().settle(name);
    },
    sync: ([name = '']) => getCluster().sync(name),
    restart: ([name = '', survivingBatches = '0']) =>
      getCluster().restart(name, Number(survivingBatches)),
    compact: ([name = '', index]) =>
      getCluster()
        .member(name)
        .node.compact(logIndex(Number(index))),
    snapshot: ([name = '']) => snapshot(name),
    options: (args) => {
      options = Object.fromEntries(
        args.map((arg) => arg.split('=')).map(([key = '', value]) => [key, Number(value)]),
      );
    },
  };

  return {
    run(line) {
      lines = [];
      const [verb = '', ...args] = line.split(' ');
      const { [verb]: coreCommand } = coreCommands;
      const { [verb]: clusterCommand } = clusterCommands;
      if (coreCommand !== undefined) {
        const [name = '', ...rest] = args;
        const response = coreCommand(name, rest);
        if (response !== undefined) lines.push(response);
        getCluster().settle(name);
      } else {
        invariant(clusterCommand !== undefined, `${verb} is a command`);
        clusterCommand(args);
      }
      return lines;
    },
  };
};
