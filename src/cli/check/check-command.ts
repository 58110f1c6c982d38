// `stockade check`: validates the local node without starting or changing it, and summarizes its
// security posture. Beside a running node it also says how safe the cluster is.

import { isIP } from 'node:net';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { report } from '#base/command-line/process-io.ts';
import { isLoopback } from '#base/identity/loopback.ts';
import { systemEffects } from '#base/io/effects.ts';
import { configFileOf } from '#cli/cluster/node-directory.ts';
import { addSettingOptions, readTargetConfig } from '#cli/node-config.ts';
import { jsonOption } from '#cli/options.ts';
import { findTarget, targetCommand } from '#cli/target.ts';
import { tryListen } from '#cli/up/layout.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type { Address } from '#config/own-addresses.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { anonymousName, type FileUser } from '#security/auth/auth-file.ts';
import { askRunningNode, checkCluster } from './check-cluster.ts';
import type { CheckLine } from './check-line.ts';
import { checkNode } from './check-node.ts';

export const checkCommand = targetCommand('check')
  .description('validate a node and its security posture; if it runs, show how safe the cluster is')
  .option('--node-only', 'leave out the cluster, so that an alarm does not fail the check')
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade check --config /var/lib/stockade/node/node.yaml')
  .action(async (options) => {
    const target = findTarget(options);
    const path = configFileOf(target);
    const config = readTargetConfig(target, options);
    if (!options.json && (config.backup.auto.store ?? config.restore.auto.store) !== undefined) {
      report('trying the store');
    }
    const running = await askRunningNode(config.node.data);
    const { lines: nodeLines, users } = await checkNode({
      config,
      effects: systemEffects,
      environment: processEnvironment(),
      running,
      portProblem,
    });
    const lines = [...nodeLines, ...(options.nodeOnly ? [] : checkCluster(running))];
    const posture = securityPosture(config, users);
    const ok = lines.every(({ state }) => state !== 'wrong');
    process.stdout.write(
      options.json
        ? `${JSON.stringify({ ok, checks: lines, posture })}\n`
        : formatReport(path, lines, posture),
    );
    if (!ok) process.exitCode = exitCodes.configuration;
  });
addSettingOptions(checkCommand);

const portProblem = async (address: Address): Promise<string | undefined> => {
  const code = await tryListen(address);
  if (code === undefined) return undefined;
  return code === 'EADDRINUSE' ? 'in use by another program' : `cannot be listened on (${code})`;
};

const stateLabels = {
  ok: 'ok',
  unchecked: 'not checked',
  soon: 'SOON',
  weak: 'WEAK',
  wrong: 'WRONG',
  strict: 'strict',
  loosened: 'LOOSENED',
};
const labelWidth = 11;
const subjectWidth = 28;

const formatRow = (label: string, what: string, detail: string): string =>
  `${label.padEnd(labelWidth)} ${what.padEnd(subjectWidth)} ${detail}\n`;

const formatReport = (
  path: string,
  lines: readonly CheckLine[],
  posture: readonly PostureRow[],
): string => {
  const checks = lines.map(({ state, what, detail, hint }) => {
    const advice = hint === '' ? '' : formatRow('', '', hint);
    return formatRow(stateLabels[state], what, detail) + advice;
  });
  const table = posture.map(({ state, what, detail }) =>
    formatRow(stateLabels[state], what, detail),
  );
  return (
    `${formatRow('ok', 'settings', `${path} is readable and has no unknown settings`)}${checks.join('')}` +
    `\nsecurity posture\n${table.join('')}`
  );
};

export interface PostureRow {
  readonly what: string;
  /** `loosened` means weaker than the default. */
  readonly state: 'strict' | 'loosened';
  readonly detail: string;
}

const describeExposure = (address: Address): string => {
  if (isLoopback(address.host)) return `${formatAddress(address)}, this machine only`;
  const isWildcard = isIP(address.host) !== 0 && /^(?:0\.0\.0\.0|::)$/.test(address.host);
  return `${formatAddress(address)}, ${isWildcard ? 'all network interfaces' : 'a network'}`;
};

const strictRow = (what: string, detail: string): PostureRow => ({ what, state: 'strict', detail });

const flagRow = (what: string, isEnabled: boolean, detail: string): PostureRow =>
  isEnabled ? { what, state: 'loosened', detail } : strictRow(what, 'off');

/** `users` is undefined if the auth file could not be read. */
const securityPosture = (
  config: NodeConfig,
  users: ReadonlyMap<string, FileUser> | undefined,
): readonly PostureRow[] => {
  const { http, peer, join, compat, insecure } = config;
  const anonymous = [...(users?.get(anonymousName)?.permissions ?? [])];
  return [
    strictRow(
      'peer port',
      `${describeExposure(peer.listen)}: TLS 1.3 with a certificate of the peer CA required`,
    ),
    strictRow(
      'join listener',
      `${describeExposure(join.listen)}: open only during admission; requires a token and proof of key`,
    ),
    strictRow(
      'API',
      `${describeExposure(http.listen)}: HTTPS only, TLS 1.3 or 1.2 with forward secrecy, authentication required`,
    ),
    strictRow(
      'client certificates',
      http.clientCa === undefined
        ? 'not requested'
        : 'issued by the client CA; identify users only',
    ),
    strictRow('admin socket', 'in the data directory, mode 0600: the owner of the directory only'),
    anonymous.length === 0
      ? strictRow('anonymous access', '/readyz only, without details')
      : {
          what: 'anonymous access',
          state: 'loosened',
          detail: `the user * may: ${anonymous.join(', ')}`,
        },
    http.allowOrigins.length === 0
      ? strictRow('cross-origin requests', 'not allowed (http.allowOrigins)')
      : {
          what: 'cross-origin requests',
          state: 'loosened',
          detail: `http.allowOrigins: ${http.allowOrigins.join(', ')}`,
        },
    config.node.confinement === 'insecure-off'
      ? { what: 'node.confinement', state: 'loosened', detail: 'a bug in SQLite can expose keys' }
      : strictRow('node.confinement', config.node.confinement),
    flagRow('compat.rqlite', compat.rqlite, 'a mistake in a request to /db can go unnoticed'),
    flagRow('compat.statusCodes', compat.statusCodes, '401 for every denied request'),
    flagRow('compat.plaintextPasswords', compat.plaintextPasswords, 'allowed in the auth file'),
    flagRow('insecure.cdcEndpoint', insecure.cdcEndpoint, 'changed rows may be sent without TLS'),
    flagRow(
      'insecure.trustedVoters',
      insecure.trustedVoters.length > 0,
      `may become leader without confirmation: ${insecure.trustedVoters.join(', ')}`,
    ),
  ];
};
