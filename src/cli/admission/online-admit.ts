// Admission with join tokens. Registers grants with the local node, prints a join command for each
// new node, and signs the CSRs that the local node forwards over its admin socket.

import { randomBytes } from 'node:crypto';
import { type Command, Option, type OptionValues } from '@commander-js/extra-typings';
import { durationIn } from '#base/command-line/parsers.ts';
import { report, type StopRequest } from '#base/command-line/process-io.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { passphraseOption } from '#certs-tool/commands/options.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import { type AdminClient, openAdminClient, unlessStopped } from '#cli/cluster/admin-client.ts';
import { deriveGrantKey } from '#cluster/join/grant-key.ts';
import { formatJoinToken } from '#cluster/join/token.ts';
import { tokenTtlMsMax, tokenTtlMsMin } from '#cluster/limits.ts';
import type {
  AdminMember,
  SignedCertificates,
  Signer as SignerService,
  SignRequest,
} from '#protocol/admin-rpc.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { requireNoRotation, signJoiningNode } from './authority.ts';
import { certifiedHosts, hostsOption } from './certified-hosts.ts';
import { confirmFingerprint } from './confirmation.ts';
import { findSharedHosts } from './shared-hosts.ts';

const seedBytes = 32;
const pollIntervalMs = 300;

const parseTtlMs = durationIn(`${tokenTtlMsMin / 1000}s`, `${tokenTtlMsMax / 60_000}m`);

/** Adds the options of admission. */
export const withAdmissionOptions = <Options extends OptionValues>(command: Command<[], Options>) =>
  command
    .addOption(hostsOption('hosts to add to the certificates, separated by commas'))
    .addOption(passphraseOption)
    .addOption(
      new Option('--ttl <TIME>', 'lifetime of the join tokens, at most 60m')
        .argParser(parseTtlMs)
        .default(parseTtlMs('15m'), '15m'),
    )
    .option('--confirm', 'confirm the six-word key fingerprint of each node before signing');

export interface AdmitOptions {
  /** The local node's data directory. */
  readonly data: string;
  readonly authority: AuthorityDirectory;
  readonly names: readonly NodeName[];
  /** Hosts that the operator named for their certificates. */
  readonly hosts: readonly string[];
  readonly readReplica: boolean;
  readonly ttlMs: number;
  /** Ask the operator to compare key fingerprints before signing. */
  readonly confirm: boolean;
  readonly stop: StopRequest;
}

/**
 * Runs until all nodes have joined or the tokens expire. Resolves to the nodes that did not join.
 *
 * @throws CodedError the local node's error, or `unreachable` if it is not running
 */
export const admitJoiningNodes = async (options: AdmitOptions): Promise<readonly string[]> => {
  const { data, authority, names } = options;
  requireNoRotation(authority.trust('peer'));
  // Reports a wrong passphrase before any token is printed.
  for (const kind of authority.kinds()) authority.key(kind);
  const signer = new Signer(options);
  let client = await openAdminClient(data);
  try {
    await requireSameCluster(client, authority);
    const expiresMs = await registerGrants(client, signer, options);
    const pendingNames = new Set<string>(names);
    while (pendingNames.size > 0 && !options.stop.isRequested() && Date.now() < expiresMs) {
      await withTimeout(options.stop.requested, pollIntervalMs, undefined);
      if (client.channel.closed)
        client = (await unlessStopped(reconnect(signer, options))) ?? client;
      const status = await unlessStopped(client.node.status());
      for (const member of status?.members ?? []) {
        if (!hasJoined(member) || !pendingNames.delete(member.name)) continue;
        report(`${member.name} is a member (${member.role})`);
      }
    }
    return [...pendingNames];
  } finally {
    client.close();
  }
};

/** The member is reachable and has its final role, voter or read replica. */
const hasJoined = ({ role, up }: AdminMember): boolean => up && role !== 'learner';

const requireSameCluster = async (
  client: AdminClient,
  authority: AuthorityDirectory,
): Promise<void> => {
  const { cluster } = await client.node.status();
  if (cluster === authority.cluster) return;
  throw new CodedError(
    'config_invalid',
    `the authority in ${authority.path} belongs to cluster ${authority.cluster}, but this node belongs to ${cluster}`,
    { hint: "Specify the authority directory of this node's cluster with --authority DIR." },
  );
};

/** Registers the grants and prints the join commands. Resolves to their expiry time (epoch ms). */
const registerGrants = async (
  client: AdminClient,
  signer: Signer,
  { names, authority, ttlMs, readReplica }: AdmitOptions,
): Promise<number> => {
  const seeds = names.map((name) => ({ name, seed: randomBytes(seedBytes) }));
  signer.serve(client);
  const { expiresMs, address } = await client.node.grant({
    ttlMs,
    grants: seeds.map(({ name, seed }) => ({
      name,
      publicKey: deriveGrantKey(seed).publicKey,
      readReplica,
    })),
  });
  const caPin = keyPinOf(parseCertificate(authority.certificate('peer')));
  for (const { name, seed } of seeds) {
    const { cluster } = authority;
    const token = formatJoinToken({ name, cluster, caPin, seed, expiresMs, addresses: [address] });
    process.stdout.write(`stockade join ${token}\n`);
  }
  report(
    `waiting for ${names.join(' and ')} until ${new Date(expiresMs).toISOString()}; ` +
      'run each command on its machine; a token can be used only once',
  );
  return expiresMs;
};

/** Connects to a node that has restarted. */
const reconnect = async (signer: Signer, { data, names }: AdmitOptions): Promise<AdminClient> => {
  const client = await openAdminClient(data);
  signer.serve(client);
  await client.node.signFor(names).catch((error: unknown) => {
    client.close();
    throw error;
  });
  return client;
};

/** Serves the node's signing requests one at a time. */
class Signer {
  readonly #options: AdmitOptions;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(options: AdmitOptions) {
    this.#options = options;
  }

  serve(client: AdminClient): void {
    client.channel.serve<SignerService>({
      sign: (request) => {
        const signed = this.#queue.then(() => this.#sign(request, client));
        this.#queue = signed.catch((error: unknown) => {
          report(`${request.name} from ${request.from} is refused: ${messageOf(error)}`);
        });
        return signed;
      },
    });
  }

  async #sign(request: SignRequest, client: AdminClient): Promise<SignedCertificates> {
    const { names, authority, confirm } = this.#options;
    if (!names.some((name) => name === request.name)) {
      throw new CodedError(
        'permission_denied',
        `${request.name} is not being admitted by this command`,
      );
    }
    const { members } = await client.node.status();
    // A read replica is trusted less, so only the operator lets it stand for the cluster.
    const shared = this.#options.readReplica ? [] : await findSharedHosts(client, authority);
    const hosts = certifiedHosts(request, {
      named: [...this.#options.hosts, ...shared],
      wasReached: true,
      members,
    });
    report(`${request.name} asks to join from ${request.from}, as ${hosts.join(', ')}`);
    if (confirm) await confirmFingerprint(request);
    return signJoiningNode(authority, request, hosts);
  }
}
