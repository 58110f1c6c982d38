// `stockade admit`: admits new nodes. Runs on the machine that has the CA keys, until all nodes
// have joined or their tokens expire.

import { dirname, join, resolve } from 'node:path';
import { requestLocalNode } from '#cli/cluster/admin-client.ts';
import { nodeDirectory, resolveDataDirectory } from '#cli/cluster/node-directory.ts';
import {
  confirmOption,
  dataOption,
  parseDurationOption,
  parseNodeName,
  ttlOption,
} from '#cli/cluster/options.ts';
import { type Command, type CommandInput, switchOption, textOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { listenForStop, report } from '#cli/process-io.ts';
import { parseMemberArgument } from '#cluster/bootstrap/introduction.ts';
import { tokenTtlMsMax, tokenTtlMsMin } from '#cluster/limits.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, systemFiles } from '#io/file-system.ts';
import { adminAdmitNode, adminSocketName } from '#ipc/admin-rpc.ts';
import { openAuthority, passphraseOption, readPassphraseOption } from './authority.ts';
import { hostsOption, parseHostsOption } from './certified-hosts.ts';
import { listDirectory } from './node-location.ts';
import { admitOffline } from './offline-admit.ts';
import { admitJoiningNodes } from './online-admit.ts';

/** Admits a node that has its certificates already, which needs no CA key. */
const admitNode = async (input: CommandInput): Promise<number> => {
  const member = parseMemberArgument(input.text('node'));
  if (member === undefined || input.args.length > 0) {
    throw new CodedError('usage', '--node takes one value: NAME,ADDRESS,URL,STORE,KEY', {
      hint: 'Start the new node with cluster.bootstrapExpect, and copy the command that it prints.',
    });
  }
  await requestLocalNode(input, adminAdmitNode, {
    member,
    readReplica: input.flag('read-replica'),
  });
  process.stdout.write(`${member.name} is admitted; start it again\n`);
  return exitCodes.done;
};

const run = async (input: CommandInput): Promise<number> => {
  if (input.given('node')) return admitNode(input);
  const paths = findAdmissionPaths(resolve(input.text('data')), systemFiles);
  const authority = input.given('authority') ? resolve(input.text('authority')) : paths.authority;
  if (input.given('request')) {
    return admitOffline(input, {
      data: paths.data,
      authority,
      passphrase: readPassphraseOption(input),
    });
  }
  const names = [...new Set(input.args)].map(parseNodeName);
  if (names.length === 0) {
    throw new CodedError('usage', 'specify the nodes to admit', {
      hint: 'For example: stockade admit n4',
    });
  }
  const stop = listenForStop();
  const missing = await admitJoiningNodes({
    data: paths.data,
    authority: openAuthority(authority),
    names,
    hosts: parseHostsOption(input),
    readReplica: input.flag('read-replica'),
    ttlMs: parseDurationOption('ttl', input.text('ttl'), tokenTtlMsMin, tokenTtlMsMax),
    confirm: input.flag('confirm'),
    passphrase: readPassphraseOption(input),
    stop,
  });
  if (missing.length === 0) return exitCodes.done;
  if (stop.isRequested()) {
    report(`stopped before ${missing.join(' and ')} joined`);
    return exitCodes.failed;
  }
  throw new CodedError('timeout', `${missing.join(' and ')} did not join in time`, {
    hint: 'The tokens have expired. Run the command again to create new ones.',
  });
};

export const admitCommand: Command = {
  name: 'admit',
  summary: 'admit new nodes; run it on the machine that has the CA keys',
  usage: 'stockade admit NAME... | --request FILE | --node TEXT [--read-replica] [--data DIR]',
  example: 'stockade admit n4',
  takesSettings: false,
  options: [
    switchOption('read-replica', 'admit them as non-voting read replicas'),
    hostsOption,
    passphraseOption,
    ttlOption,
    confirmOption,
    dataOption,
    {
      name: 'authority',
      kind: 'text',
      value: 'DIR',
      defaultValue: 'authority in --data',
      description: 'the directory of the CA keys',
    },
    textOption('node', 'TEXT', 'admit the node that printed this text; needs no CA key'),
    textOption(
      'request',
      'FILE',
      'admit a node offline, using the file from `stockade join --prepare`',
    ),
    textOption(
      'certificates',
      'DIR',
      'with --request: use certificates already issued by `stockade-certs sign`',
    ),
    {
      name: 'out',
      kind: 'text',
      value: 'FILE',
      defaultValue: 'NAME.admission',
      description: 'with --request: the admission file to copy to the joining node',
    },
  ],
  run,
};

export interface AdmissionPaths {
  /** The node's data directory. */
  readonly data: string;
  readonly authority: string;
}

/** Marks a directory created by `stockade up`. */
const upManifestName = 'up.json';

/**
 * Finds the node and the CA keys. `root` may be a node directory, the directory of `stockade up`,
 * or a node directory inside it.
 *
 * @throws CodedError `config_invalid` if `root` does not exist
 */
const findAdmissionPaths = (root: string, files: FileSystem): AdmissionPaths => {
  if (files.status(root) === undefined) {
    throw new CodedError('config_invalid', `there is no directory ${root}`, {
      hint: "Name the directory of this machine's node with --data DIR.",
    });
  }
  const directory = nodeDirectory(root);
  const parent = dirname(root);
  if (files.status(join(root, upManifestName)) !== undefined) {
    const nodes = listDirectory(root, files)
      .filter(
        (name) => /^n[1-9]$/.test(name) && files.status(join(root, name))?.kind === 'directory',
      )
      .sort()
      .map((name) => nodeDirectory(join(root, name)));
    const runningNode = nodes.find(
      ({ data }) => files.status(join(data, adminSocketName)) !== undefined,
    );
    return { data: (runningNode ?? nodes[0] ?? directory).data, authority: directory.authority };
  }
  const isInsideUpDirectory = files.status(join(parent, upManifestName)) !== undefined;
  return {
    data: resolveDataDirectory(root),
    authority: isInsideUpDirectory ? nodeDirectory(parent).authority : directory.authority,
  };
};
