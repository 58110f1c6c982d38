// A node's process, from its start to its orderly stop. It takes the steps of server/server.ts, and
// wires the product's parts with the same functions as server/raft-node.ts.
import { EventEmitter } from 'node:events';
import { CodedError } from '#base/errors.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger, type Logger } from '#base/telemetry/logger.ts';
import { Bootstrap } from '#cluster/bootstrap/bootstrap.ts';
import { removeCommitment } from '#cluster/bootstrap/commitment-file.ts';
import { behindMs, rankingTickMs, stallTicks } from '#cluster/leadership/limits.ts';
import type { ReportedFaults } from '#cluster/leadership/rank-watch.ts';
import { bootstrapFileName } from '#config/data-directory/identity-file.ts';
import {
  readIdentity,
  readMemberList,
  removeBootstrap,
} from '#config/data-directory/node-files.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { type LogEvents, openCore } from '#replication/consensus.ts';
import { LeaderTasks } from '#replication/leader-tasks.ts';
import {
  type ClusterControl,
  createClusterControl,
  startClusterControl,
} from '#server/cluster-control.ts';
import { type ConnectedRaft, connectRaft } from '#server/connect-raft.ts';
import type { Machine } from './machine.ts';
import { ModelDatabase, openDatabase } from './model-database.ts';
import { ModelTransport } from './model-transport.ts';
import { discoveryIn, exchangeFrom } from './network.ts';
import type { Process } from './scheduler.ts';
import { ModelLog } from './volume.ts';
import type { World } from './world.ts';

export interface ClusterNode extends ConnectedRaft, ClusterControl {
  readonly machine: Machine;
  readonly process: Process;
  readonly database: ModelDatabase;
  phase: 'running' | 'preparing' | 'draining';
}

const silentLog = createLogger('silent', 'json', { node: '', part: '' });

/** A trace has the product's own log. */
const logOf = ({ trace }: World, { id }: Machine): Logger => {
  if (trace === undefined) return silentLog;
  const write = (line: string): void => {
    const { level: _level, time: _time, node, part: _part, msg, ...fields } = JSON.parse(line);
    trace(`${node}: ${msg} ${Object.keys(fields).length === 0 ? '' : JSON.stringify(fields)}`);
  };
  return createLogger('info', 'json', { node: id, part: '' }, { write });
};

/** What each step of a start needs. */
const contextOf = (world: World, machine: Machine) => {
  const { id, config, effects } = machine;
  return {
    config,
    effects,
    identity: readIdentity(config.node.data, id, effects.files),
    material: () => machine.material,
    discovery: discoveryIn(world),
    exchange: exchangeFrom(world, machine),
    log: logOf(world, machine),
  };
};

export const runNode = async (world: World, machine: Machine, process: Process): Promise<void> => {
  const { scheduler, random } = world;
  const { volume, config } = machine;
  const context = contextOf(world, machine);
  let initialMembers = readMemberList(config.node.data, bootstrapFileName, volume);
  if (initialMembers === undefined && !context.identity.hasLog && !machine.hasJoined) {
    const options = { ...context, startsFromBackup: false, onWaiting: () => undefined };
    const bootstrap = new Bootstrap(options, context.exchange);
    machine.port = { respond: (contact) => bootstrap.respond(contact) };
    try {
      initialMembers = await bootstrap.run();
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      world.trace?.(`${machine.id} exits: ${error.message}`);
      machine.kill();
      // As its supervisor would.
      machine.start();
      return;
    }
    bootstrap.stop();
    machine.port = undefined;
    if (initialMembers !== undefined) world.invariants.onCreated(machine);
    await scheduler.sleep(random.below(world.startMsMax));
  }
  while (volume.isHung) await scheduler.sleep(250);
  await openNode(world, machine, process, initialMembers);
  removeBootstrap(config.node.data, volume);
  removeCommitment(config.node.data, volume);
};

const openNode = async (
  world: World,
  machine: Machine,
  process: Process,
  bootstrap: readonly MemberRecord[] | undefined,
): Promise<void> => {
  const { volume } = machine;
  const context = contextOf(world, machine);
  const { log, effects } = context;
  const alarms = new Alarms(log, () => effects.clock.wallMs());
  const tasks = new LeaderTasks({ alarms, clock: effects.clock, log });
  const logEvents = new EventEmitter<LogEvents>();
  // Nothing needs closing, because the timers and connections end with the process.
  const opened = new AsyncDisposableStack();
  const consensus = await openCore(
    {
      ...context,
      database: async () => openDatabase(volume),
      bootstrap: bootstrap && { members: bootstrap },
      logEvents,
    },
    new ModelLog(world, machine, logEvents),
  );
  const applyingMs = (): number => database.applyingMs;
  let transport: ModelTransport | undefined;
  const connected = connectRaft(
    {
      ...context,
      alarms,
      consensus,
      logEvents,
      engine: '',
      appliedIndex: () => volume.database.appliedIndex,
      applyingMs,
      createTransport: (options) => {
        transport = new ModelTransport(world, machine, process, options);
        return transport;
      },
      onFatal: (error) => world.fail(`${machine.id} exits: ${error.stack}`),
    },
    opened,
  );
  const database: ModelDatabase = new ModelDatabase(world, machine, consensus, connected);
  const control = createClusterControl(
    {
      ...context,
      ...connected,
      alarms,
      bootstrap,
      tasks,
      sequencer: database,
      faults: () => faultsOf(node),
      mayLead: () => true,
      applyingMs,
      isDatabaseSlow: () => false,
      quota: { poll: async () => undefined, writeRefusal: undefined },
      missingFiles: { poll: () => machine.isLost },
      reusableBytes: async () => volume.reusableBytes,
      whenWritable: function probe(done) {
        if (volume.isHung) setTimeout(() => probe(done), 500);
        else done();
      },
    },
    opened,
  );
  const node: ClusterNode = {
    ...connected,
    ...control,
    machine,
    process,
    database,
    phase: 'running',
  };
  database.on('applied', (entries) => control.rankWatch.ranking.recordApplied(entries));
  world.invariants.watch(node, consensus.configurations);
  machine.node = node;
  machine.port = {
    respond: (contact) => control.addresses.respond(contact),
    ...(transport && { transport }),
  };
  startClusterControl(control, opened);
};

/** As server/node-state.ts, for a node without API servers and content checks. */
const faultsOf = ({
  machine,
  phase,
  database,
  disk,
  peers,
  rankWatch,
}: ClusterNode): ReportedFaults => {
  const notServing = phase === 'draining' || peers.gate.removal.removed;
  return {
    ...disk.faults,
    processStalled: database.applyingMs >= stallTicks * rankingTickMs,
    apiFailing: false,
    dataUnusable: false,
    notServing,
    avoidsLeadership: machine.config.node.avoidLeadership,
    applying: database.applyingMs >= behindMs,
    notReady: notServing || !disk.canAppend || rankWatch.stalls.isCutOff,
  };
};

/**
 * The stop after SIGTERM, up to the exit. Call it in an event of the node.
 *
 * @param leaves `cluster.leaveOnStop`
 */
export const stopNode = async (world: World, node: ClusterNode, leaves: boolean): Promise<void> => {
  const { leadership } = node;
  node.phase = 'preparing';
  await leadership.prepareToStop();
  node.phase = 'draining';
  node.rankWatch.ranking.refresh();
  await leadership.handOver();
  await world.scheduler.sleep(world.random.below(1000));
  if (leaves) await node.membership.leave().catch(() => undefined);
  await leadership.handOver();
};
