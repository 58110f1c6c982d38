// `stockade init`: prepares the first node of a new cluster. With --admit it also starts the node,
// prints a join command for each name, and issues their certificates.

import { resolve } from 'node:path';
import { Command, Option } from '@commander-js/extra-typings';
import { splitList } from '#base/command-line/parsers.ts';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { httpPortOption, parseNodeName, peerPortOption } from '#cli/options.ts';
import { newDirectoryOption, requirePath } from '#cli/target.ts';
import type { AdminStatus } from '#protocol/admin-rpc.ts';
import { readPassphraseOption } from './authority.ts';
import { chooseFirstStore } from './first-store.ts';
import { nodeAddresses, requireFreeDirectory } from './node-location.ts';
import { runNodeProcess } from './node-process.ts';
import { admitJoiningNodes, withAdmissionOptions } from './online-admit.ts';
import { prepareFirstNode } from './prepare-first-node.ts';

export const initCommand = withAdmissionOptions(new Command('init'))
  .addOption(newDirectoryOption('node', "the directory of this machine's node"))
  .description('prepare this machine as the first node of a new cluster')
  .requiredOption('--name <NAME>', 'the name of this node', parseNodeName)
  .requiredOption(
    '--advertise <HOST>',
    'the host name or address at which other nodes reach this machine',
  )
  .option('--backups <PATH>', 'keep backups in this shared directory, or the store of this file')
  .option('--no-backups', 'keep no backups and no history')
  .option('--rebuild', 'continue with the newest state of a store that has backups')
  .addOption(
    new Option('--begin-empty', 'begin without data, although the store has backups').conflicts(
      'rebuild',
    ),
  )
  .option('--admit <NAMES>', 'start the node and admit these nodes (comma-separated)', splitList)
  .option('--foreign-keys', 'let a REPLACE cascade too; foreign keys are on by default')
  .option('--no-foreign-keys', 'leave foreign keys off in the shell and on /db, for good')
  .addOption(httpPortOption)
  .addOption(peerPortOption)
  .addHelpText(
    'after',
    '\nExample: stockade init --name n1 --advertise n1.lan --backups /srv/backups --admit n2,n3',
  )
  .action(async (options) => {
    const { name, advertise: host, hosts = [] } = options;
    const names = (options.admit ?? []).map(parseNodeName);
    if (new Set([...names, name]).size <= names.length) {
      throw new CodedError('usage', `--admit ${names.join()} names a node twice`, {
        hint: `List each node once, and omit this node (${name}).`,
      });
    }
    const addresses = nodeAddresses(host, options.httpPort, options.peerPort);
    const directory = nodeDirectory(resolve(requirePath(options.data)));
    requireFreeDirectory(directory.root, systemFiles);
    const effects = { files: systemFiles, random: cryptoRandom };
    const passphrase = readPassphraseOption(options);
    const store = await chooseFirstStore(options, directory.root);
    const httpsHosts = [...new Set([...addresses.httpsHosts, ...hosts])];
    const firstNode = {
      name,
      addresses: { ...addresses, httpsHosts },
      passphrase,
      store,
      foreignKeys: options.foreignKeys,
    };
    const cluster = prepareFirstNode(directory.root, firstNode, effects);
    report(`${name} is prepared in ${directory.root} as the first node of cluster ${cluster}`);
    report(`administrator admin, password in ${directory.adminPassword}`);
    report(`the CA keys are in ${directory.authority}; back up that directory`);
    report(store?.note ?? 'there are no backups; to add them, see docs/guides/backups.md');
    if (names.length === 0) {
      process.stdout.write(`stockade run --config ${directory.config}\n`);
      return;
    }
    const isReady = ({ ready }: AdminStatus): boolean => ready;
    await runNodeProcess(name, directory, isReady, async (_status, stop) => {
      report(`${name} serves https://${addresses.httpAddress}; its log is ${directory.log}`);
      const authority = AuthorityDirectory.open(directory.authority, passphrase);
      const missing = await admitJoiningNodes({
        data: directory.data,
        authority,
        names,
        hosts,
        readReplica: false,
        ttlMs: options.ttl,
        confirm: options.confirm === true,
        stop,
      });
      if (!stop.isRequested()) {
        report(
          missing.length === 0
            ? 'all have joined; Ctrl-C stops this node, `stockade run` starts it again'
            : `${missing.join(' and ')} did not join in time; for a new token: stockade admit ${missing.join(' ')} --data ${directory.root}`,
        );
      }
    });
  });
