// Connects the Raft core to its log and its peers. The node and the simulator both call this, and
// then cluster-control.ts.

import type { EventEmitter } from 'node:events';
import { Members } from '#cluster/membership/members.ts';
import { Peers, type PeersOptions } from '#cluster/peers/peers.ts';
import { seedsFileName } from '#config/data-directory/identity-file.ts';
import { readMemberList } from '#config/data-directory/node-files.ts';
import type { Consensus, LogEvents } from '#replication/consensus.ts';
import { RaftDriver } from '#replication/raft-driver.ts';

export interface ConnectRaftOptions extends Omit<PeersOptions, 'raft' | 'members'> {
  readonly consensus: Consensus;
  readonly logEvents: EventEmitter<LogEvents>;
  readonly onFatal: (error: Error) => void;
}

/** Nothing arrives before `peers.transport.listen`. Disposing of `opened` closes the parts. */
export const connectRaft = (options: ConnectRaftOptions, opened: AsyncDisposableStack) => {
  const { config, identity, consensus, logEvents, effects, log, onFatal } = options;
  const { raft, log: raftLog, records, configurations } = consensus;
  const members = new Members(identity.name, records, () => raft.softState.term);
  const seeds = readMemberList(config.node.data, seedsFileName, effects.files);
  members.seed(seeds ?? [], identity.store);
  const peers = new Peers({ ...options, raft, members });
  const { transport } = peers;
  opened.defer(() => transport.close());
  const driver = new RaftDriver({ raft, log: raftLog, logEvents, transport }).on('error', onFatal);
  opened.defer(() => driver.stop());
  // First, so that a configuration is stored before the writer or a client learns of it.
  driver.on('append', (entries) => configurations.appended(entries));
  driver.on('commit', (index) => configurations.committedTo(index));
  peers.on('messages', (messages) => driver.step(messages));
  driver.on('role', ({ role, term, leader }) => log.info({ role, term, leader }, 'role'));
  return { raft, raftLog, logEvents, members, peers, driver };
};

export type ConnectedRaft = ReturnType<typeof connectRaft>;
