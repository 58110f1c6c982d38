// `stockade admit`: admits new nodes. Runs on the machine that has the CA keys, until all nodes
// have joined or their tokens expire.

import { resolve } from 'node:path';
import { InvalidArgumentError } from '@commander-js/extra-typings';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { listenForStop, report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { requireInside } from '#cli/found-directory.ts';
import { readTargetConfig } from '#cli/node-config.ts';
import { parseNodeName } from '#cli/options.ts';
import {
  dataDirectoryOf,
  findTarget,
  type TargetOptions,
  targetCommand,
  withTargetNode,
} from '#cli/target.ts';
import { parseMemberArgument } from '#cluster/bootstrap/introduction.ts';
import { readPassphraseOption } from './authority.ts';
import { admitOffline } from './offline-admit.ts';
import { admitJoiningNodes, withAdmissionOptions } from './online-admit.ts';

const parseMember = (text: string) => {
  const member = parseMemberArgument(text);
  if (member !== undefined) return member;
  throw new InvalidArgumentError(
    'Start the new node with cluster.bootstrapExpect, and copy the command that it prints.',
  );
};

export const admitCommand = withAdmissionOptions(targetCommand('admit'))
  .description('admit new nodes; run it on the machine that has the CA keys')
  .usage('NAME... | --request FILE | --node TEXT [options]')
  .argument('[NAME...]', 'the nodes to print join tokens for')
  .option('--read-replica', 'admit them as non-voting read replicas')
  .option('--authority <DIR>', 'the directory of the CA keys (default: authority in --data)')
  .option('--node <TEXT>', 'admit the node that printed this text; needs no CA key', parseMember)
  .option('--request <FILE>', 'admit a node offline, using the file from `stockade join --prepare`')
  .option(
    '--certificates <DIR>',
    'with --request: use certificates already issued by `stockade-certs sign`',
  )
  .option('--out <FILE>', 'with --request: the admission file to write (default: NAME.admission)')
  .addHelpText('after', '\nExample: stockade admit n4')
  .action(async (names, options, command) => {
    const { node: member, request } = options;
    if ([names[0], member, request].filter((source) => source !== undefined).length !== 1) {
      command.error('specify the nodes to admit, or --request, or --node');
    }
    const readReplica = options.readReplica === true;
    if (member !== undefined) {
      await withTargetNode(options, (node) => node.admitNode({ member, readReplica }));
      process.stdout.write(`${member.name} is admitted; start it again\n`);
      return;
    }
    const paths = await findAdmissionPaths(options);
    const authority = resolve(options.authority ?? paths.authority);
    const passphrase = readPassphraseOption(options);
    if (request !== undefined) {
      return admitOffline(resolve(request), {
        ...options,
        data: paths.data,
        authority,
        passphrase,
      });
    }
    const stop = listenForStop();
    const missing = await admitJoiningNodes({
      data: paths.data,
      authority: AuthorityDirectory.open(authority, passphrase),
      names: [...new Set(names)].map(parseNodeName),
      hosts: options.hosts ?? [],
      readReplica,
      ttlMs: options.ttl,
      confirm: options.confirm === true,
      stop,
    });
    if (missing.length === 0) return;
    if (stop.isRequested()) {
      report(`stopped before ${missing.join(' and ')} joined`);
      process.exitCode = exitCodes.failed;
      return;
    }
    throw new CodedError('timeout', `${missing.join(' and ')} did not join in time`, {
      hint: 'The tokens have expired. Run the command again to create new ones.',
    });
  });

export interface AdmissionPaths {
  /** The node's data directory. */
  readonly data: string;
  readonly authority: string;
}

/**
 * Finds the node and the CA keys.
 *
 * @throws CodedError `config_invalid` if the directory does not exist
 */
export const findAdmissionPaths = async (options: TargetOptions): Promise<AdmissionPaths> => {
  const target = findTarget(options);
  const { root, shared, configFile } = target;
  if (systemFiles.status(root) === undefined) {
    throw new CodedError('config_invalid', `there is no directory ${root}`, {
      hint: "Name the directory of this machine's node with --data DIR.",
    });
  }
  const configured = configFile === undefined ? undefined : readTargetConfig(target).ca.directory;
  const authority = configured ?? nodeDirectory(shared).authority;
  if (target.isFound) requireInside(shared, 'CA directory', authority);
  return {
    data: await dataDirectoryOf(target),
    authority,
  };
};
