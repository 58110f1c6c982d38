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
import { invariant } from '#invariant.ts';
import { describeMembership, describeMessage, describeReady } from '#raft/describe.ts';
import type { MembershipChange } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import type { Proposed, Ready, Refusal } from '#raft/ready.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import { type Cluster, command, createCluster, createdContents } from './cluster.ts';

/** A scenario. Each call runs one command line and returns its output. */
export interface Transcript {
  run(line: string): readonly string[];
}

const describeRefusal = (refusal: Refusal): string =>
  `refused: ${refusal.kind}${'reason' in refusal ? ` (${refusal.reason})` : ''}`;

const describeProposed = (proposed: Proposed): string =>
  proposed.kind === 'accepted'
    ? `accepted at ${proposed.index}/${proposed.term}`
    : describeRefusal(proposed.refusal);

const changesFrom = (words: readonly string[]): MembershipChange[] =>
  words.map((word) => {
    const [kind, node = ''] = word.split(':');
    invariant(
      kind === 'add-voter' || kind === 'add-learner' || kind === 'remove' || kind === 'update',
      `${word} is a change`,
    );
    return { kind, node: nodeId(node) };
  });

/** Whether a message matches `word`, which is `A->B` or a message kind. */
const matcher =
  (word: string | undefined) =>
  (message: Message): boolean =>
    word === undefined || word === message.kind || word === `${message.from}->${message.to}`;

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

  const nodes = (): Cluster => {
    cluster ??= createCluster(options, observer);
    return cluster;
  };

  const raftOf = (name: string) => nodes().member(name).node.raft;

  const create = (words: readonly string[]): void => {
    const learners = words
      .filter((word) => word.startsWith('learner:'))
      .map((word) => word.slice(8));
    const voters = words.filter((word) => !word.startsWith('learner:'));
    for (const name of [...voters.slice(1), ...learners]) nodes().add(name);
    nodes().add(voters[0] ?? '', createdContents(voters, learners));
  };

  const led = (words: readonly string[]): void => {
    create(words);
    nodes().elect(words[0] ?? '');
    lines = [];
    status();
  };

  const status = (): void => {
    for (const { node } of nodes().members) lines.push(node.raft.describe());
  };

  const snapshot = (name: string): void => {
    const request = nodes().member(name).snapshotRequests.pop();
    invariant(request !== undefined, `a snapshot was asked of ${name}`);
    lines.push(`> snapshot for ${request.to}: ${describeMembership(request.message.membership)}`);
    nodes().sendSnapshot(request);
  };

  /** Commands that make one call to a node's core and then process its Readys. */
  const onCore: Record<string, (name: string, words: readonly string[]) => string | undefined> = {
    campaign: (name) => {
      raftOf(name).campaign();
      return undefined;
    },
    propose: (name, [text = '']) => describeProposed(raftOf(name).propose(command(text))),
    barrier: (name) => describeProposed(raftOf(name).proposeBarrier()),
    read: (name, [context]) => refusalOf(raftOf(name).readIndex(Number(context))),
    transfer: (name, [to = '']) => refusalOf(raftOf(name).transferLeadership(nodeId(to))),
    change: (name, words) =>
      describeProposed(raftOf(name).proposeConfiguration(changesFrom(words), new Uint8Array(0))),
  };

  const refusalOf = (refusal: Refusal | undefined): string | undefined =>
    refusal === undefined ? undefined : describeRefusal(refusal);

  const onCluster: Record<string, (words: readonly string[]) => void> = {
    create,
    led,
    status,
    add: ([name = '']) => void nodes().add(name),
    tick: ([name = '', times = '1']) => nodes().tick(name, Number(times)),
    deliver: (words) => {
      const times = Number(words.find((word) => /^\d+$/.test(word)) ?? 1);
      const matches = matcher(words.find((word) => !/^\d+$/.test(word)));
      for (let count = 0; count < times; count += 1) {
        if (!nodes().deliverOne(matches)) lines.push('nothing to deliver');
      }
    },
    drop: ([word]) => {
      const { wire } = nodes();
      const lost = wire.filter(matcher(word));
      for (const message of lost) {
        wire.splice(wire.indexOf(message), 1);
        lines.push(`lost: ${describeMessage(message)}`);
      }
    },
    stabilize: () => nodes().deliverAll(),
    cut: ([from = '', to = '']) => nodes().cut(from, to),
    isolate: ([name = '']) => nodes().isolate(name),
    heal: () => nodes().heal(),
    disk: ([name = '', speed]) => {
      nodes().member(name).autoSync = speed === 'fast';
      nodes().settle(name);
    },
    sync: ([name = '']) => nodes().sync(name),
    restart: ([name = '', kept = '0']) => nodes().restart(name, Number(kept)),
    compact: ([name = '', index]) =>
      nodes()
        .member(name)
        .node.compact(logIndex(Number(index))),
    snapshot: ([name = '']) => snapshot(name),
    options: (words) => {
      options = Object.fromEntries(
        words.map((word) => word.split('=')).map(([key = '', value]) => [key, Number(value)]),
      );
    },
  };

  return {
    run(line) {
      lines = [];
      const [verb = '', ...words] = line.split(' ');
      const { [verb]: core } = onCore;
      const { [verb]: whole } = onCluster;
      if (core !== undefined) {
        const [name = '', ...rest] = words;
        const response = core(name, rest);
        if (response !== undefined) lines.push(response);
        nodes().settle(name);
      } else {
        invariant(whole !== undefined, `${verb} is a command`);
        whole(words);
      }
      return lines;
    },
  };
};
