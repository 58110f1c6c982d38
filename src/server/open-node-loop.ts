// Opens log, core and peer port of a node and joins them to its loop.

import { AddressRefresh } from '#cluster/bootstrap/address-refresh.ts';
import { Members } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { openMembership } from '#cluster/membership/membership-maintenance.ts';
import { Introductions } from '#cluster/peers/introductions.ts';
import { PeerGate } from '#cluster/peers/peer-gate.ts';
import { Engines } from '#cluster/peers/sqlite-versions.ts';
import { addressText } from '#config/config.ts';
import { closingOnFailure } from '#io/closing-on-failure.ts';
import { refused } from '#protocol/write-request.ts';
import { openConsensus } from '#replication/consensus.ts';
import { recoverAdoption } from '#snapshot/snapshots.ts';
import { ThrottledLog } from '#telemetry/throttled-log.ts';
import { openTransport } from '#transport/peer-transport.ts';
import type { Transport } from '#transport/transport.ts';
import { NodeLoop } from './node-loop.ts';
import type { NodeLoopOptions } from './node-loop-options.ts';

/** A running loop, and what else the node asks about its cluster. */
export interface OpenedNodeLoop {
  readonly loop: NodeLoop;
  readonly members: Members;
  readonly membership: MembershipChanges;
}

/** @throws CodedError with what is wrong and what to do */
export const openNodeLoop = async (options: NodeLoopOptions): Promise<OpenedNodeLoop> => {
  const { config, effects, identity, bootstrap, database, supervisor, onFatal, log } = options;
  let loop: NodeLoop | undefined;
  // Computed while the log is opened; a writer that is replaced meanwhile may not answer.
  const early = supervisor.engine().catch(() => undefined);
  const consensus = await openConsensus({
    config,
    identity,
    database: (log) => recoverAdoption(log, database, supervisor, config.node.data, effects.files),
    bootstrap,
    ...effects,
    onDurable: (sequence) => loop?.onDurable(sequence),
    onSynced: (micros) => loop?.onSynced(micros),
    onDiskFull: (full) => {
      if (loop !== undefined) loop.onDiskFull(full);
      else if (full) log.error('the disk has no room for the Raft log: this start waits for some');
    },
    onFailed: onFatal,
  });
  return closingOnFailure(
    () => consensus.log.close(),
    async () => {
      // Nobody makes or receives a snapshot yet.
      await supervisor.removeLeftovers(true);
      const members = new Members(
        identity.name,
        consensus.records,
        () => consensus.raft.softState.term,
      );
      let transport: Transport | undefined;
      const introductions = new Introductions({
        self: identity.name,
        members,
        transport: () => transport,
        monotonicMs: () => effects.clock.monotonicMs(),
        onAddressChanged: () => loop?.setPeersLater(),
      });
      const engines = new Engines((await early) ?? (await supervisor.engine()));
      const throttled = new ThrottledLog(log, () => effects.clock.monotonicMs());
      const gate = new PeerGate({
        self: identity.name,
        raft: consensus.raft,
        members,
        engines,
        introductions,
        transport: () => transport,
        log: throttled,
        monotonicMs: () => effects.clock.monotonicMs(),
        onAddressChanged: () => loop?.setPeersLater(),
      });
      let changes: MembershipChanges | undefined;
      let addressRefresh: AddressRefresh | undefined;
      const opening = await openTransport({
        cluster: identity.cluster,
        self: identity.name,
        storeId: identity.store,
        engine: engines.own,
        advertise: addressText(config.peer.advertise),
        listenHost: config.peer.listen.host,
        listenPort: config.peer.listen.port,
        material: options.material,
        denied: (proved) => members.denial(proved),
        admit: (peer) => gate.admit(peer),
        policy: gate,
        onIntroduction: (socket, proved) => {
          if (addressRefresh === undefined) socket.destroy();
          else addressRefresh.answer(socket, proved);
        },
        onMessages: (_from, messages) => loop?.onMessages(messages),
        onCall: (from, method, payload, reply) => {
          if (introductions.answer(method, reply)) return;
          if (changes?.answer(from, method, payload, reply) === true) return;
          if (loop === undefined) reply('declined');
          else loop.onCall(from, method, payload, reply);
        },
        onSnapshot: (from, snapshot, incoming) => loop?.onSnapshot(from, snapshot, incoming),
        onLink: (name, up, reason) => {
          if (up) gate.onConnected(name);
          if (members.record(name) !== undefined) loop?.onLink(name, up, reason);
          else if (up && members.all.length > 0) {
            throttled.warn(
              'non-member',
              { peer: name },
              'a peer that is not a known member connected',
            );
          }
        },
        onRefused: (address, reason, why) => {
          if (options.probes.isRefusalOf(address)) return;
          loop?.onRefused(why);
          throttled.warn(why, { address, reason }, 'a connection to the peer port was refused');
        },
        monotonicMs: () => effects.clock.monotonicMs(),
        wallMs: () => effects.clock.wallMs(),
        random: () => effects.random.below(2 ** 32) / 2 ** 32,
      });
      transport = opening;
      const opened = openMembership(options, consensus, members, opening, {
        drain: () => loop?.drain(),
        stepDown: async (to, waitMs) =>
          (await loop?.stepDown({ to, waitMs })) ?? refused('not_ready', 'this node is starting'),
      });
      changes = opened.membership;
      addressRefresh = new AddressRefresh({
        ...options,
        random: effects.random,
        members,
        isUp: (name) => opened.membership.isUp(name),
        ask: () => introductions.ask(),
        onAddressChanged: () => loop?.setPeersLater(),
      });
      const parts = {
        consensus,
        members,
        transport: opening,
        gate,
        removal: gate.removal,
        engines,
        addressRefresh,
        ...opened,
      };
      loop = new NodeLoop(options, parts);
      loop.start();
      return { loop, members, membership: opened.membership };
    },
  );
};
