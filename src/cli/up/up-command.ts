// `stockade up`: runs a secure cluster on loopback, for evaluation and testing. The first run
// creates its directory and later runs resume it.

import { Agent, request } from 'node:https';
import { join, resolve } from 'node:path';
import { createSecureContext } from 'node:tls';
import { Command } from '@commander-js/extra-typings';
import { listDirectory } from '#cli/admission/node-location.ts';
import { newDirectoryOption, requirePath } from '#cli/target.ts';
import { integerIn } from '#command-line/parsers.ts';
import { listenForStop, report, type StopRequest } from '#command-line/process-io.ts';
import { requireUsableBudget } from '#config/node-memory.ts';
import { readPublicText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import { systemClock } from '#io/clock.ts';
import { followLink, openAppend, systemFiles } from '#io/file-system.ts';
import { developmentOnlyNotice, isLinuxWithProc } from '#io/platform.ts';
import { cryptoRandom } from '#io/random.ts';
import { pollUntil } from '#io/timers.ts';
import { writeFileAtomically } from '#io/write-file-atomically.ts';
import {
  formatClusterFile,
  type NodeLayout,
  parseManifest,
  requireFreePorts,
  type UpLayout,
  type UpManifest,
  upLayout,
} from './layout.ts';
import { prepareDirectory } from './prepare.ts';
import {
  type SupervisedNode,
  type SupervisorEvents,
  superviseNode,
  waitForStart,
} from './supervise.ts';
import { copyTrustFiles } from './trust-files.ts';

const nodesDefault = 3;
const nodesMax = 9;
const portBaseDefault = 4001;
const stopGraceMs = 15_000;

const progress = (message: string): void => {
  process.stderr.write(`stockade: ${message} ...\n`);
};

export const upCommand = new Command('up')
  .description('run a secure cluster on this machine, for evaluation and testing')
  .option('--nodes <N>', `number of nodes (default: ${nodesDefault})`, integerIn(1, nodesMax))
  .addOption(newDirectoryOption('up', 'the cluster directory; created if missing'))
  .option(
    '--port-base <PORT>',
    `node i uses PORT+10(i-1) for HTTPS and the next port for peers (default: ${portBaseDefault})`,
    integerIn(1024, 65_000),
  )
  .option(
    '--memory-bytes <BYTES>',
    "memory of all nodes together (default: the container's limit, or half of the machine)",
    integerIn(1, 2 ** 47),
  )
  .option('--no-archive', 'create the cluster without backups and an archive')
  .option('--no-restart', 'do not restart nodes that exit')
  .addHelpText('after', '\nExample: stockade up --nodes 3 --data ./stockade-data')
  .action(async (options) => {
    if (!isLinuxWithProc()) report(developmentOnlyNotice);
    const root = followLink(resolve(requirePath(options.data)));
    const manifest = readManifest(root, options);
    const resumed = manifest !== undefined;
    const { nodes: count = nodesDefault, portBase = portBaseDefault } = manifest ?? options;
    const layout = upLayout(root, count, portBase);
    const memoryOption = memoryOptionFor(count, options.memoryBytes);
    await requireFreePorts(layout);
    if (!resumed) {
      prepareDirectory({
        root,
        count,
        portBase,
        archives: options.archive,
        files: systemFiles,
        random: cryptoRandom,
        progress,
      });
    }
    copyTrustFiles(join(root, 'n1'));
    const stop = listenForStop();
    const nodes = startNodes(layout, options.restart, [memoryOption]);
    try {
      progress(`starting ${nodes.length === 1 ? 'the node' : `${nodes.length} nodes`}`);
      if (await waitForAllReady(layout, nodes, stop)) {
        if (!resumed && options.archive) await waitForFirstBackup(layout, stop);
        writeClusterFile(layout, nodes);
        process.stdout.write(welcomeText(layout, resumed));
        await stop.requested;
      }
    } finally {
      progress('stopping');
      removeClusterFile(layout);
      await Promise.all(nodes.map((node) => node.stop('SIGINT', stopGraceMs)));
    }
    process.stderr.write('stockade: stopped; the same command resumes this cluster\n');
  });

/** The cluster to resume, if any. Rejects unrelated directories and conflicting options. */
const readManifest = (root: string, options: Partial<UpManifest>): UpManifest | undefined => {
  const kind = systemFiles.status(root)?.kind ?? 'directory';
  if (kind !== 'directory') throw foreignDirectoryError(root, 'it is not a directory');
  const names = listDirectory(root, systemFiles);
  if (names.length === 0) return undefined;
  if (!names.includes('up.json'))
    throw foreignDirectoryError(root, 'it holds files that were not created by stockade up');
  const path = join(root, 'up.json');
  const manifest = parseManifest(path, readPublicText(path, systemFiles));
  const { nodes = manifest.nodes, portBase = manifest.portBase } = options;
  if (nodes !== manifest.nodes) {
    throw new CodedError('config_invalid', `the cluster in ${root} has ${manifest.nodes} nodes`, {
      hint: 'Omit --nodes to resume it, or choose another directory with --data DIR.',
    });
  }
  if (portBase !== manifest.portBase) {
    throw new CodedError(
      'config_invalid',
      `the cluster in ${root} uses ports from ${manifest.portBase}`,
      { hint: 'Omit --port-base to resume it, or choose another directory with --data DIR.' },
    );
  }
  return manifest;
};

const foreignDirectoryError = (root: string, reason: string): CodedError =>
  new CodedError('data_directory_foreign', `${root} cannot be used: ${reason}`, {
    hint: 'Choose an empty or a new directory with --data DIR.',
  });

/** The option that gives a node its share of the memory. @throws CodedError `config_invalid` */
const memoryOptionFor = (count: number, totalBytes: number | undefined): string => {
  if (totalBytes === undefined) return `--nodes-on-machine=${count}`;
  const bytes = Math.floor(totalBytes / count);
  requireUsableBudget(bytes);
  return `--node.memoryBytes=${bytes}`;
};

const startNodes = (
  layout: UpLayout,
  restart: boolean,
  runOptions: readonly string[],
): readonly SupervisedNode<NodeLayout>[] => {
  const nodes: SupervisedNode<NodeLayout>[] = [];
  for (const node of layout.nodes) {
    const events: SupervisorEvents = {
      onStarted: () => {
        if (systemFiles.status(layout.clusterFile) !== undefined) writeClusterFile(layout, nodes);
      },
      onExited: ({ name, log }, reason, restarts) => {
        const next = restarts ? 'restarting it' : 'not restarting it';
        process.stderr.write(
          `stockade: node ${name} exited (${reason}); ${next}; its log: ${log}\n`,
        );
      },
    };
    nodes.push(
      superviseNode(node, restart, (path) => openAppend(path).descriptor, events, runOptions),
    );
  }
  return nodes;
};

/** False if interrupted. @throws CodedError `not_ready` */
const waitForAllReady = async (
  layout: UpLayout,
  nodes: readonly SupervisedNode<NodeLayout>[],
  stop: StopRequest,
): Promise<boolean> => {
  const ca = readPublicText(layout.httpsCa, systemFiles);
  const agent = new Agent({ keepAlive: true, secureContext: createSecureContext({ ca }) });
  const ready = await Promise.all(
    layout.nodes.map(async (node) => {
      const isNodeReady = await waitForStart(node, nodes, stop, () =>
        isReady(node.httpPort, agent),
      );
      if (isNodeReady) progress(`node ${node.name} is ready`);
      return isNodeReady;
    }),
  ).finally(() => agent.destroy());
  return ready.every(Boolean);
};

const firstBackupMsMax = 60_000;

/** Writes that come before it could not be undone. */
const waitForFirstBackup = async ({ backups }: UpLayout, stop: StopRequest): Promise<void> => {
  progress('taking the first backup');
  const isDone = (): boolean =>
    stop.isRequested() ||
    listDirectory(backups, systemFiles).some((name) => name.endsWith('.json'));
  if (await pollUntil(isDone, firstBackupMsMax, systemClock)) return;
  progress('continuing without it: writes cannot be undone until stockade backups shows a range');
};

const writeClusterFile = (layout: UpLayout, nodes: readonly SupervisedNode<NodeLayout>[]): void => {
  writeFileAtomically(
    { path: layout.clusterFile, content: Buffer.from(formatClusterFile(layout, nodes)) },
    { files: systemFiles, random: cryptoRandom },
  );
};

const removeClusterFile = (layout: UpLayout): void => {
  if (systemFiles.status(layout.clusterFile) !== undefined) systemFiles.remove(layout.clusterFile);
};

/** Whether /readyz responds with 200. */
const isReady = (port: number, agent: Agent): Promise<boolean> =>
  new Promise((resolve) => {
    const probe = request(
      { host: '127.0.0.1', port, path: '/readyz', timeout: 10_000, agent },
      (response) => {
        response.resume();
        resolve(response.statusCode === 200);
      },
    );
    probe.on('timeout', () => probe.destroy());
    probe.on('error', () => resolve(false));
    probe.end();
  });

const quotePath = (path: string): string =>
  /^[A-Za-z0-9_./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;

/** The startup message, with example commands that can be pasted. */
const welcomeText = (layout: UpLayout, resumed: boolean): string => {
  const [first, second = first] = layout.nodes;
  if (first === undefined || second === undefined) return '';
  const count = layout.nodes.length;
  const curl = (port: number, path: string, rest: string): string =>
    `  curl --cacert ${quotePath(layout.httpsCa)} -u "admin:$(cat ${quotePath(layout.adminPassword)})" \\\n` +
    `    https://127.0.0.1:${port}${path}${rest}\n`;
  const body = (json: string): string =>
    ` \\\n    -H 'Content-Type: application/json' -d '${json}'`;
  const nodes = layout.nodes
    .map(({ name, httpPort }) => `  ${name}  https://127.0.0.1:${httpPort}\n`)
    .join('');
  return (
    `\nStockade ${resumed ? 'is running again' : 'is running'}: ` +
    `${count} ${count === 1 ? 'node' : 'nodes'}, HTTPS, ` +
    `mutual TLS 1.3 between nodes, one administrator.\n\n${nodes}\n` +
    `Everything is in ${layout.root}\n\n` +
    `Create a table:\n\n${curl(first.httpPort, '/db/execute', body('["CREATE TABLE IF NOT EXISTS greeting (id INTEGER PRIMARY KEY, text TEXT)"]'))}\n` +
    `Insert a row:\n\n${curl(first.httpPort, '/db/execute', body('[["INSERT INTO greeting (text) VALUES (?)", "hello"]]'))}\n` +
    `Read it ${count === 1 ? 'back' : 'from another node'}:\n\n${curl(second.httpPort, "/db/query -G --data-urlencode 'q=SELECT * FROM greeting'", '')}\n` +
    'Connect with @libsql/client, Drizzle, Kysely or Prisma (docs/guides/orms.md):\n\n' +
    `  export NODE_EXTRA_CA_CERTS=${quotePath(layout.httpsCa)}\n` +
    `  export DATABASE_URL=https://127.0.0.1:${first.httpPort}\n` +
    `  export DATABASE_TOKEN="$(cat ${quotePath(layout.applicationToken)})"\n\n` +
    "  import { createClient } from '@libsql/client';\n" +
    '  const db = createClient({ url: process.env.DATABASE_URL, authToken: process.env.DATABASE_TOKEN });\n\n' +
    'Ctrl-C stops everything cleanly; the same command resumes it with its data.\n'
  );
};
