// `stockade init`: prepares the first node of a new cluster. With --admit it also starts the node,
// prints a join command for each name, and issues their certificates.

import { resolve } from 'node:path';
import { type NodeDirectory, nodeDirectory } from '#cli/cluster/node-directory.ts';
import {
  confirmOption,
  dataOption,
  httpPortOption,
  parseDurationOption,
  parseNodeName,
  peerPortOption,
  ttlOption,
} from '#cli/cluster/options.ts';
import { type Command, type CommandInput, switchOption, textOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { listenForStop, report } from '#cli/process-io.ts';
import { tokenTtlMsMax, tokenTtlMsMin } from '#cluster/limits.ts';
import { CodedError } from '#errors.ts';
import type { NodeName } from '#identity/names.ts';
import { systemFiles } from '#io/file-system.ts';
import { cryptoRandom } from '#io/random.ts';
import {
  openAuthority,
  type Passphrase,
  passphraseOption,
  readPassphraseOption,
} from './authority.ts';
import { hostsOption, parseHostsOption } from './certified-hosts.ts';
import { nodeAddresses, requireFreeDirectory } from './node-location.ts';
import { runUntilStopped, startNodeProcess, stopNodeProcess, waitForNode } from './node-process.ts';
import { admitJoiningNodes } from './online-admit.ts';
import { prepareFirstNode } from './prepare-first-node.ts';

const requireOption = (input: CommandInput, option: string, example: string): string => {
  const text = input.text(option);
  if (text !== '') return text;
  throw new CodedError('usage', `--${option} is missing`, { hint: `For example: ${example}` });
};

const run = async (input: CommandInput): Promise<number> => {
  const name = parseNodeName(requireOption(input, 'name', initCommand.example));
  const host = requireOption(input, 'advertise', initCommand.example);
  const names = parseAdmitOption(input.text('admit'), name);
  const hosts = parseHostsOption(input);
  const ttlMs = parseDurationOption('ttl', input.text('ttl'), tokenTtlMsMin, tokenTtlMsMax);
  const addresses = nodeAddresses(host, input.integer('http-port'), input.integer('peer-port'));
  const directory = nodeDirectory(resolve(input.text('data')));
  requireFreeDirectory(directory.root, systemFiles);
  const effects = { files: systemFiles, random: cryptoRandom };
  const passphrase = readPassphraseOption(input);
  const httpsHosts = [...new Set([...addresses.httpsHosts, ...hosts])];
  const firstNode = {
    name,
    addresses: { ...addresses, httpsHosts },
    passphrase,
    foreignKeys: input.flag('foreign-keys'),
  };
  const cluster = prepareFirstNode(directory.root, firstNode, effects);
  report(`${name} is prepared in ${directory.root} as the first node of cluster ${cluster}`);
  report(`administrator admin, password in ${directory.adminPassword}`);
  report(
    `the CA keys are in ${directory.authority}; move the directory to a safe place when all have joined`,
  );
  if (names.length === 0) {
    process.stdout.write(`stockade run --config ${directory.config}\n`);
    return exitCodes.done;
  }
  return startAndAdmit(name, directory, {
    names,
    hosts,
    ttlMs,
    confirm: input.flag('confirm'),
    passphrase,
    url: `https://${addresses.httpAddress}`,
  });
};

const parseAdmitOption = (text: string, ownName: NodeName): readonly NodeName[] => {
  const names = text === '' ? [] : text.split(',').map((name) => parseNodeName(name.trim()));
  if (new Set([...names, ownName]).size === names.length + 1) return names;
  throw new CodedError('usage', `--admit ${text} names a node twice`, {
    hint: `List each node once, and omit this node (${ownName}).`,
  });
};

interface StartOptions {
  readonly names: readonly NodeName[];
  readonly hosts: readonly string[];
  readonly ttlMs: number;
  readonly confirm: boolean;
  readonly passphrase: Passphrase | undefined;
  readonly url: string;
}

const startAndAdmit = async (
  name: NodeName,
  directory: NodeDirectory,
  { names, hosts, ttlMs, confirm, passphrase, url }: StartOptions,
): Promise<number> => {
  const stop = listenForStop();
  const node = startNodeProcess(name, directory);
  try {
    const status = await waitForNode(node, directory, stop, ({ ready }) => ready);
    if (status === undefined) return exitCodes.done;
    report(`${name} serves ${url}; its log is ${directory.log}`);
    const authority = openAuthority(directory.authority);
    const missing = await admitJoiningNodes({
      data: directory.data,
      authority,
      names,
      hosts,
      readReplica: false,
      ttlMs,
      confirm,
      passphrase,
      stop,
    });
    if (!stop.isRequested()) {
      report(
        missing.length === 0
          ? 'all have joined; Ctrl-C stops this node, `stockade run` starts it again'
          : `${missing.join(' and ')} did not join in time; for a new token: stockade admit ${missing.join(' ')} --data ${directory.root}`,
      );
    }
    await runUntilStopped(node, stop);
    return exitCodes.done;
  } catch (error) {
    await stopNodeProcess(node);
    throw error;
  }
};

export const initCommand: Command = {
  name: 'init',
  takesNoArguments: true,
  summary: 'prepare this machine as the first node of a new cluster',
  usage: 'stockade init --name NAME --advertise HOST [--admit NAME,NAME] [--data DIR]',
  example: 'stockade init --name n1 --advertise n1.lan --admit n2,n3',
  takesSettings: false,
  options: [
    textOption('name', 'NAME', 'the name of this node'),
    textOption(
      'advertise',
      'HOST',
      'the host name or address at which other nodes reach this machine',
    ),
    textOption('admit', 'NAMES', 'start the node and admit these nodes (comma-separated)'),
    switchOption('foreign-keys', 'enforce foreign keys in this cluster; cannot be changed later'),
    hostsOption,
    passphraseOption,
    ttlOption,
    confirmOption,
    dataOption,
    httpPortOption,
    peerPortOption,
  ],
  run,
};
