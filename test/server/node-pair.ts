// Two voters whose Raft nodes run in the test process, so that tests can act as a peer or an API
// server. Logs, writers, snapshots and TLS are real. There are no API servers.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import type { TestContext } from 'node:test';
import { blockingFiles } from '#base/configured-files/file-group.ts';
import { systemEffects } from '#base/io/effects.ts';
import { Channel } from '#base/ipc/channel.ts';
import { frameBytesMax } from '#base/limits.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { openDiscovery } from '#cluster/discovery/discovery-config.ts';
import { parseConfig } from '#config/config.ts';
import { readIdentity, readMemberList } from '#config/data-directory/node-files.ts';
import { openPeerMaterial } from '#config/data-directory/tls-material.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { WriteReply } from '#protocol/write-request.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import {
  createNodeService,
  type NodeService,
  type NodeServiceParts,
} from '#server/api/node-service.ts';
import { Permits } from '#server/api/permits.ts';
import { openOutsideFiles } from '#server/outside-files.ts';
import { openRaftNode } from '#server/raft-node.ts';
import { commandEntry, temporaryDirectory } from '#test/db/support.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';

const { files } = systemEffects;

// The nodes share one clock. A node whose clock is frozen sends no keepalives, so a peer with a
// running clock would drop the connection during a slow snapshot.
let frozenMs: number | undefined;
let offsetMs = 0;
const monotonicMs = (): number => frozenMs ?? systemEffects.clock.monotonicMs() - offsetMs;

const openNode = async (path: string) => {
  const file = { path, text: readFileSync(path, 'utf8') };
  const config = parseConfig({ flags: new Map(), environment: {}, file });
  const { name, data: directory } = config.node;
  const effects = { ...systemEffects, clock: { ...systemEffects.clock, monotonicMs } };
  const log = createLogger('fatal', 'json', { node: name, part: 'test' });
  const identity = readIdentity(directory, name, files);
  const material = openPeerMaterial(config.peer, identity, effects);
  const start = { directory, cluster: identity.cluster, foreignKeys: config.db.foreignKeys };
  const { supervisor, writer } = await WriterSupervisor.open({ ...start, changeBytes: 0 }, log);
  const raftNode = await openRaftNode({
    config,
    effects,
    outsideFiles: await openOutsideFiles(config),
    log,
    identity,
    supervisor,
    database: writer.started,
    material: () => material.current(),
    bootstrap: readMemberList(directory, 'bootstrap.json', files),
    discovery: openDiscovery(config, blockingFiles),
    onFatal: assert.fail,
  });
  const [near, far] = duplexPair();
  const link = { frameBytesMax, onClose: () => undefined };
  const apiServer = new Channel(near, link).remote<NodeService>();
  const channel = new Channel(far, link);
  const parts = { node: raftNode, permits: new Permits(), onSlowWork: (): void => undefined };
  channel.serve(createNodeService(channel, parts as NodeServiceParts));
  const signal = (what: NodeJS.Signals): void => {
    // The pid is 0 without a writer, which would signal the whole process group.
    if (supervisor.pid !== 0) process.kill(supervisor.pid, what);
  };
  return {
    name: identity.name,
    raftNode,
    supervisor,
    /** The node's methods, as an API server calls them. */
    apiServer,
    /** Proposes a statement, as an API server does. */
    write: (text: string): Promise<WriteReply> => {
      const authorized = { schemaIndex: raftNode.state.view().schemaIndex, changesSchema: false };
      const { command } = decodeProposal(commandEntry(0, [text], authorized).data);
      return apiServer.propose({
        command,
        render: 1,
        user: 'u',
        requestId: '',
        long: false,
        frees: false,
        deadlineMs: 60_000,
      });
    },
    /** Pauses the writer before its next COMMIT, and freezes the clock to avoid a stall alarm. */
    halt: (): void => {
      frozenMs = monotonicMs();
      const writer = supervisor.current?.calls ?? assert.fail();
      const { commit } = writer;
      const stopFirst: typeof commit = () => {
        Object.assign(writer, { commit });
        signal('SIGSTOP');
        return commit();
      };
      Object.assign(writer, { commit: stopFirst });
    },
    /** Undoes `halt`. */
    resume: (): void => {
      if (frozenMs !== undefined) offsetMs = systemEffects.clock.monotonicMs() - frozenMs;
      frozenMs = undefined;
      signal('SIGCONT');
    },
  };
};

/** One node of the pair. */
export type PairedNode = Awaited<ReturnType<typeof openNode>>;

/** Resolves when both nodes are serving and idle. They are stopped when the test ends. */
export const openNodePair = async (t: TestContext): Promise<readonly [PairedNode, PairedNode]> => {
  let nodes: readonly PairedNode[] = [];
  // Stop the nodes before their directory is removed.
  t.after(async () => {
    for (const node of nodes) node.resume();
    await Promise.all(nodes.map(({ raftNode }) => raftNode.stop()));
    await Promise.all(nodes.map(({ supervisor }) => supervisor.stop(0)));
  });
  const root = join(temporaryDirectory(t), 'cluster');
  const layout = { root, count: 2, portBase: await freePortBase(2), hashCost: bcryptCostMin };
  prepareDirectory({ ...layout, ...systemEffects, progress: () => undefined });
  const open = (name: string) => openNode(join(root, name, 'node.yaml'));
  const pair = await Promise.all([open('n1'), open('n2')]);
  nodes = pair;
  await Promise.all(pair.map(({ raftNode }) => raftNode.state.serving));
  // The first leader's own entry must not land among those of a test.
  await eventually('both nodes have applied the whole log', async () =>
    pair.every(({ raftNode: { formatSwitch, raft, state } }) => {
      const isLogApplied = state.view().appliedIndex === raft.lastIndex;
      return formatSwitch.status().database_cleared && isLogApplied;
    }),
  );
  return pair;
};

/** Resolves when `successor` is the leader, has applied its log, and is known to `other`. */
export const makeLeader = (successor: PairedNode, other: PairedNode): Promise<true> =>
  eventually(`${successor.name} is the leader`, async () => {
    if (other.raftNode.state.view().role === 'leader') await other.raftNode.leadership.handOver();
    const { role, appliedIndex, inheritedIndex } = successor.raftNode.state.view();
    const isKnown = other.raftNode.state.view().leader?.name === successor.name;
    return role === 'leader' && appliedIndex > inheritedIndex && isKnown;
  });
