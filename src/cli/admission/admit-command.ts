// `stockade admit`: lets further nodes in, where the CA's key is. Ends when all have joined or the
// time is up.

import { dirname, join, resolve } from 'node:path';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import {
  confirmOption,
  dataOption,
  durationMsFrom,
  ttlOption,
  typedName,
} from '#cli/cluster/options.ts';
import type { Command, CommandInput } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { say, stopRequest } from '#cli/process-io.ts';
import { tokenTtlMsMax, tokenTtlMsMin } from '#cluster/limits.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, systemFiles } from '#io/file-system.ts';
import { adminSocketName } from '#server/admin/admin-rpc.ts';
import { openAuthority, passphraseFrom, passphraseOption } from './authority.ts';
import { hostsOption, namedHosts } from './certified-hosts.ts';
import { namesIn } from './node-location.ts';
import { admitCarried } from './offline-admit.ts';
import { admitJoiningNodes } from './online-admit.ts';

const run = async (input: CommandInput): Promise<number> => {
  const place = admittingPlace(resolve(input.text('data')), systemFiles);
  const authority = input.given('authority') ? resolve(input.text('authority')) : place.authority;
  if (input.given('request')) {
    return admitCarried(input, { data: place.data, authority, passphrase: passphraseFrom(input) });
  }
  const names = [...new Set(input.words)].map(typedName);
  if (names.length === 0) {
    throw new CodedError('usage', 'name the nodes to let in', {
      hint: 'For example: stockade admit n4',
    });
  }
  const stop = stopRequest();
  const missing = await admitJoiningNodes({
    data: place.data,
    authority: openAuthority(authority),
    names,
    hosts: namedHosts(input),
    readReplica: input.on('read-replica'),
    ttlMs: durationMsFrom('ttl', input.text('ttl'), tokenTtlMsMin, tokenTtlMsMax),
    confirm: input.on('confirm'),
    passphrase: passphraseFrom(input),
    stop,
  });
  if (missing.length === 0) return exitCodes.done;
  if (stop.isAsked()) {
    say(`stopped; nobody signs for ${missing.join(' and ')} any more`);
    return exitCodes.failed;
  }
  throw new CodedError('timeout', `${missing.join(' and ')} did not join in time`, {
    hint: 'The lines work no more; run the command again for new ones.',
  });
};

/** The command. */
export const admitCommand: Command = {
  name: 'admit',
  summary: 'let further nodes join; run it where the CA keys are',
  usage:
    'stockade admit NAME... | --request FILE [--read-replica] [--ttl 15m] [--confirm] [--data DIR]',
  example: 'stockade admit n4',
  takesSettings: false,
  options: [
    {
      name: 'read-replica',
      kind: 'switch',
      value: '',
      standard: 'false',
      meaning: 'they get the data and never vote',
    },
    hostsOption,
    passphraseOption,
    ttlOption,
    confirmOption,
    dataOption,
    {
      name: 'authority',
      kind: 'text',
      value: 'DIR',
      standard: 'authority in --data',
      meaning: 'the directory of the CA keys',
    },
    {
      name: 'request',
      kind: 'text',
      value: 'FILE',
      standard: '',
      meaning:
        'let in the joining node whose `stockade join --prepare` made this file, without a token',
    },
    {
      name: 'certificates',
      kind: 'text',
      value: 'DIR',
      standard: '',
      meaning: 'with --request: what `stockade-certs sign` made of its two .csr files elsewhere',
    },
    {
      name: 'out',
      kind: 'text',
      value: 'FILE',
      standard: 'NAME.admission',
      meaning: 'with --request: the file to carry to the joining node',
    },
  ],
  run,
};

// Which node `stockade admit` asks and where the CA keys are, from the directory it is given: one
// node's, a whole cluster's of `stockade up`, or a node's inside such a one.

/** See the head of this file. */
export interface AdmittingPlace {
  /** The node's data directory. */
  readonly data: string;
  readonly authority: string;
}

/** The mark of `stockade up`. */
const upMark = 'up.json';

/**
 * Looks only at names; whether a node answers is found out by asking it.
 *
 * @throws CodedError `config_invalid` when there is nothing at `root`
 */
export const admittingPlace = (root: string, files: FileSystem): AdmittingPlace => {
  if (files.status(root) === undefined) {
    throw new CodedError('config_invalid', `there is no directory ${root}`, {
      hint: "Name the directory of this machine's node with --data DIR.",
    });
  }
  const own = nodeDirectory(root);
  const above = dirname(root);
  if (files.status(join(root, upMark)) !== undefined) {
    const nodes = namesIn(root, files)
      .filter(
        (name) => /^n[1-9]$/.test(name) && files.status(join(root, name))?.kind === 'directory',
      )
      .sort()
      .map((name) => nodeDirectory(join(root, name)));
    const running = nodes.find(
      ({ data }) => files.status(join(data, adminSocketName)) !== undefined,
    );
    return { data: (running ?? nodes[0] ?? own).data, authority: own.authority };
  }
  const inUp = files.status(join(above, upMark)) !== undefined;
  return { data: own.data, authority: inUp ? nodeDirectory(above).authority : own.authority };
};
