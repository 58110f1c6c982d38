// `stockade renew`, `rotate-ca` and `trust-ca`.

import { dirname, resolve } from 'node:path';
import { Option } from '@commander-js/extra-typings';
import { durationIn } from '#base/command-line/parsers.ts';
import { print } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { publicFileMode, systemFiles } from '#base/io/file-system.ts';
import { replaceFiles } from '#base/io/write-file-atomically.ts';
import { ClusterRenewal, namesIn, throwIfAny } from '#certs-tool/ca/cluster-renewal.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import {
  expiredAuthorities,
  replaceExpiredAuthorities,
  rotateAuthorities,
} from '#certs-tool/ca/rotation.ts';
import { kindOption, passphraseOption, readPassphrase } from '#certs-tool/commands/options.ts';
import { loopbackHosts } from '#certs-tool/pki/host.ts';
import { parseCertificates } from '#certs-tool/pki/parse.ts';
import { caPathOf } from '#cluster/renewal/own-certificates.ts';
import type { RenewalService } from '#cluster/renewal/renewal-messages.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { readCertificates, readPem } from '#config/data-directory/pem-files.ts';
import { builtInAuthorityOf } from '#security/tls/certificate.ts';
import { findAdmissionPaths } from './admission/admit-command.ts';
import { hostsOption } from './admission/certified-hosts.ts';
import { withLocalNode } from './cluster/admin-client.ts';
import { readTargetConfig } from './node-config.ts';
import { parseNodeName } from './options.ts';
import { findTarget, targetCommand } from './target.ts';
import { copyTrustFiles } from './up/trust-files.ts';

/** A command that uses the CA keys and the local voter. */
const authorityCommand = (name: string) =>
  targetCommand(name)
    .option('--authority <DIR>', 'the directory of the CA keys (default: authority in --data)')
    .addOption(passphraseOption);

const openRenewal = async (options: ReturnType<ReturnType<typeof authorityCommand>['opts']>) => {
  const paths = await findAdmissionPaths(options);
  const path = resolve(options.authority ?? paths.authority);
  const authority = AuthorityDirectory.open(path, readPassphrase(options.passphraseFile));
  // Reports a missing or wrong passphrase before anything changes.
  for (const kind of authority.kinds()) authority.key(kind);
  // A connection for each call, because the node may restart during a rotation. Clients of
  // `stockade up` get a new CA as soon as the node has it, before any certificate depends on it.
  const call = <Reply>(send: (node: RenewalService) => Promise<Reply>): Promise<Reply> =>
    withLocalNode(paths.data, send).finally(() => copyTrustFiles(dirname(paths.data)));
  const service: RenewalService = {
    surveyCertificates: () => call((node) => node.surveyCertificates()),
    orderCertificates: (order) => call((node) => node.orderCertificates(order)),
  };
  return { authority, renewal: new ClusterRenewal(authority, service, print) };
};

const renew = authorityCommand('renew')
  .description('renew the certificates of the members; run it on the voter that has the CA keys')
  .argument('[NAME...]', 'only these members')
  .addOption(hostsOption('the new hosts of one member, separated by commas'))
  .addHelpText('after', '\nExample: stockade renew n2 --hosts n2.example.com,db.example.com')
  .action(async (members, options, command) => {
    if (options.hosts !== undefined && members.length !== 1)
      command.error('--hosts needs one NAME');
    const { renewal } = await openRenewal(options);
    const survey = await renewal.survey();
    const all = namesIn(survey.reports, survey.missing);
    const names = members.length === 0 ? all : members.map(parseNodeName);
    const hosts = options.hosts && [...options.hosts, ...loopbackHosts];
    throwIfAny(await renewal.renew(survey, { names, hosts }));
  });

const replaceExpired = (authority: AuthorityDirectory): void => {
  const files = expiredAuthorities(authority).map((kind) => authority.trustPath(kind));
  if (files.length === 0) {
    throw new CodedError('safety_check', `no CA in ${authority.path} has expired`, {
      hint: 'Omit --expired. If it has been used, see "An expired CA" in docs/guides/certificates.md.',
    });
  }
  replaceExpiredAuthorities(authority);
  print(`The new CAs are in ${files.join(' and ')}. Next:`);
  print('1. On each node, run "stockade trust-ca" with these files, and restart the node.');
  print('2. When the nodes are ready, run "stockade rotate-ca" here. It drops the old CAs.');
};

const rotateCa = authorityCommand('rotate-ca')
  .description('replace the CAs without an outage, or continue an unfinished rotation')
  .addOption(kindOption)
  .option('--clients-ready', 'confirm that all clients have the new client-ca.crt')
  .addOption(
    new Option('--wait <TIME>', 'how long each stage waits for a member')
      .argParser(durationIn('0s', '24h'))
      .default(300_000, '5m'),
  )
  .option('--force', 'continue even if members or user certificates will be locked out')
  .option('--expired', 'replace CAs that have already expired; the nodes need not be running')
  .action(async (options) => {
    const { authority, renewal } = await openRenewal(options);
    if (options.expired) return replaceExpired(authority);
    await rotateAuthorities(authority, renewal, {
      kinds: options.kind === undefined ? authority.kinds() : [options.kind],
      areClientsReady: options.clientsReady === true,
      waitMs: options.wait,
      force: options.force === true,
      progress: print,
    });
    print(`The rotation is complete. Back up ${authority.path} again: it has new keys.`);
  });

const trustCa = targetCommand('trust-ca')
  .description('make this node trust a new CA, after the old one has expired or its keys were lost')
  .argument('<FILE...>', 'peer-ca.crt and client-ca.crt from the authority directory')
  .action((files, options) => {
    const config = readTargetConfig(findTarget(options));
    const { cluster } = readDirectoryIdentity(config.node.data, systemFiles);
    for (const ca of files.flatMap((file) =>
      parseCertificates(readCertificates(file, systemFiles)),
    )) {
      const identity = builtInAuthorityOf(ca.subject);
      if (!ca.ca || identity?.cluster !== cluster) {
        throw new CodedError('certificate_invalid', `that is not a CA of cluster ${cluster}`, {
          hint: `Create one with: stockade-certs ca new --cluster ${cluster}`,
        });
      }
      const path = caPathOf(config, identity.kind);
      if (path === undefined) continue;
      const others = readPem(path, systemFiles).replace(ca.toString(), '');
      const content = Buffer.from(ca.toString() + others);
      replaceFiles([{ path, content, mode: publicFileMode }], systemFiles);
      print(`${path} has the ${identity.kind} CA with the fingerprint ${ca.fingerprint256}`);
    }
  });

export const certificatesCommands = [renew, rotateCa, trustCa];
