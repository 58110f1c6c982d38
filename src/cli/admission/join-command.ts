// `stockade join`: joins a cluster with a token, then starts and supervises the node. Private keys
// are generated here and never leave this machine.

import { createPublicKey } from 'node:crypto';
import { connect } from 'node:net';
import { resolve } from 'node:path';
import { Command } from '@commander-js/extra-typings';
import { readStandardInput, report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom } from '#base/identity/names.ts';
import { systemClock } from '#base/io/clock.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';
import type { HostPort } from '#base/io/host-port.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { textOf } from '#base/text/decode.ts';
import { httpPortOption, parseNodeName, peerPortOption } from '#cli/options.ts';
import { checkResumedDirectory, newDirectoryOption, requirePath } from '#cli/target.ts';
import { type JoinResult, joinCluster } from '#cluster/join/join-client.ts';
import { serveProbe } from '#cluster/join/reachability-check.ts';
import { type JoinToken, parseJoinToken, requireUnexpired } from '#cluster/join/token.ts';
import { probeBytes, tokenTextBytesMax } from '#cluster/limits.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { resolveEachFamily } from '#replication/transport/peer-address.ts';
import { publicKeyPinOf } from '#security/tls/certificate.ts';
import { selfSignedCertificate } from '#security/tls/self-signed-certificate.ts';
import { fingerprintOf } from './confirmation.ts';
import {
  completeJoiningDirectory,
  createJoinCsrs,
  type JoiningDirectory,
  openJoiningDirectory,
  validateIssuedCertificates,
} from './joining-node.ts';
import { type NodeAddresses, nodeAddresses, requireNoNode } from './node-location.ts';
import { startMember } from './node-process.ts';
import { completeOfflineJoin, prepareOfflineJoin } from './offline-join.ts';

const effects = { files: systemFiles, random: cryptoRandom };

export const joinCommand = new Command('join')
  .description('make this machine a member of a cluster')
  .usage('TOKEN|- | --prepare NAME --cluster ID --advertise HOST | --certificate FILE')
  .argument('[TOKEN]', 'the join token, or - to read it from standard input')
  .option('--token-file <FILE>', 'read the token from this file')
  .option(
    '--advertise <HOST>',
    'the host at which other nodes reach this machine (default: its outgoing address)',
  )
  .option('--no-start', 'only write the directory; print the command that starts the node')
  .option(
    '--prepare <NAME>',
    'join offline: create keys and a request file to copy to a member',
    parseNodeName,
  )
  .option(
    '--cluster <ID>',
    'with --prepare: the id of the cluster, as `stockade status` shows it',
    clusterIdFrom,
  )
  .option(
    '--certificate <FILE>',
    'finish an offline join with the file from `stockade admit --request`',
  )
  .addOption(newDirectoryOption('node', "the directory of this machine's node"))
  .addOption(httpPortOption)
  .addOption(peerPortOption)
  .addHelpText('after', '\nExample: stockade join - < token.txt')
  .action(async (argument, options, command) => {
    const root = followLink(resolve(requirePath(options.data)));
    await checkResumedDirectory(command, options.data);
    if (options.prepare !== undefined) {
      const cluster = options.cluster ?? command.error('--cluster is missing');
      const host = options.advertise ?? command.error('--advertise is missing');
      const addresses = nodeAddresses(host, options.httpPort, options.peerPort);
      return prepareOfflineJoin(root, { name: options.prepare, cluster }, addresses, effects);
    }
    if (options.certificate !== undefined) {
      return completeOfflineJoin(root, resolve(options.certificate), options.start, effects);
    }
    const token = parseJoinToken(await readToken(argument, options.tokenFile));
    requireNoNode(root, systemFiles);
    requireUnexpired(token, systemClock.wallMs());
    const host = options.advertise ?? (await detectOwnAddress(token));
    const addresses = nodeAddresses(host, options.httpPort, options.peerPort);
    const joining = openJoiningDirectory(root, token, effects);
    const { joinResponse, by: admittedBy } = await becomeMember(token, addresses, joining);
    completeJoiningDirectory(joining.directory, token, addresses, joinResponse, effects);
    report(
      `${admittedBy} admitted ${token.name}; certificates and configuration are in ${joining.directory.root}`,
    );
    return startMember(token.name, joining.directory, addresses, options.start);
  });

/**
 * Reads the token from a file, standard input or the argument.
 *
 * @throws CodedError `usage`
 */
const readToken = async (
  argument: string | undefined,
  file: string | undefined,
): Promise<string> => {
  if (file !== undefined) return readPublicText(resolve(file), systemFiles);
  if (argument === '-') return textOf(await readStandardInput(tokenTextBytesMax), 'standard input');
  if (argument === undefined) {
    throw new CodedError('usage', 'the token is missing', {
      hint: 'Paste the line that `stockade admit` or `stockade init --admit` printed.',
    });
  }
  report('the token is in the process list while this runs; `stockade join -` reads it from input');
  return argument;
};

/** The default for `--advertise`: the local address of a connection to the cluster. */
const detectOwnAddress = async (token: JoinToken): Promise<string> => {
  for (const address of token.addresses) {
    for (const hostPort of await resolveEachFamily(address)) {
      const localAddress = await localAddressTowards(hostPort);
      if (localAddress !== undefined) return localAddress;
    }
  }
  throw new CodedError(
    'unreachable',
    `cannot reach a join listener at ${token.addresses.join(', ')}`,
    {
      hint: 'Check that `stockade admit` or `stockade init --admit` is running there, and that the firewall allows the connection.',
    },
  );
};

const connectTimeoutMs = 5000;

const localAddressTowards = ({ host, port }: HostPort): Promise<string | undefined> =>
  new Promise((done) => {
    const socket = connect({ host, port, timeout: connectTimeoutMs });
    const finish = (address: string | undefined): void => {
      socket.destroy();
      done(address);
    };
    socket.once('connect', () => finish(socket.localAddress));
    socket.once('timeout', () => finish(undefined));
    socket.once('error', () => finish(undefined));
  });

/** Sends the join request and validates the response. */
const becomeMember = async (
  token: JoinToken,
  addresses: NodeAddresses,
  { store, peerKey, httpsKey }: JoiningDirectory,
): Promise<JoinResult> => {
  const { name, cluster } = token;
  const nowMs = systemClock.wallMs();
  const identity = { kind: 'node', cluster, name } as const;
  const certificate = selfSignedCertificate({ identity, commonName: name, key: peerKey, nowMs });
  report(
    `key fingerprint of this node: ${fingerprintOf(publicKeyPinOf(createPublicKey(peerKey)))}`,
  );
  const probe = cryptoRandom.bytes(probeBytes);
  // Check that the API port is free, to avoid adding a member that cannot start.
  const api = { ...addresses.httpListen, what: 'port of the API', option: '--http-port' };
  await (await serveProbe(api, Buffer.alloc(0))).close();
  const peer = { ...addresses.peerListen, what: 'peer port', option: '--peer-port' };
  const probeListener = await serveProbe(peer, probe);
  try {
    const claim = {
      cluster,
      name,
      storeId: store,
      peerAddress: addresses.peerAddress,
      apiUrl: `https://${addresses.httpAddress}`,
      ...createJoinCsrs(token, addresses, { peerKey, httpsKey }),
      probe,
    };
    const result = await joinCluster({ token, claim, certificate, key: peerKey });
    validateIssuedCertificates(result.joinResponse, token, { peerKey, httpsKey });
    return result;
  } finally {
    await probeListener.close();
  }
};
