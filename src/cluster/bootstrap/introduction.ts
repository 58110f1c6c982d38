// The message that nodes exchange during bootstrap and address refresh: JSON in one frame,
// validated strictly. The certificate authenticates the sender, but the content is unverified.

import { hash } from 'node:crypto';
import * as Type from 'typebox';
import { parseHostPort } from '#base/io/host-port.ts';
import { matches, parseMessage } from '#base/json/schema.ts';
import { hexDigits } from '#base/json/shapes.ts';
import { pinOf } from '#cluster/peers/own-key.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';

const formatVersion = 1;
/** A message takes a few hundred bytes per listed node. */
export const introductionBytesMax = 64 * 1024;
/** Far more nodes than ever bootstrap together. */
const listedNodesMax = 64;

/** Printable ASCII, so that it can be logged. */
const printable = Type.String({ maxLength: 400, pattern: '^[ -~]*$' });

const initialMember = Type.Object({
  name: printable,
  storeId: hexDigits(32),
  /** SHA-256 of the certificate's public key. */
  keyPin: printable,
  /** host:port */
  peerAddress: printable,
  /** https://host:port */
  apiUrl: printable,
});

/** A node's entry in the initial configuration. */
export type InitialMember = Readonly<Type.Static<typeof initialMember>>;

const introductionMessage = Type.Object({
  version: Type.Literal(formatVersion),
  storeId: hexDigits(32),
  /** Random for each process start. Detects two processes with the same name. */
  run: printable,
  peerAddress: printable,
  apiUrl: printable,
  /**
   * `forming`: bootstrapping a cluster. `joining`: running, but without a cluster record yet.
   * `member`: has a cluster record.
   */
  stage: Type.Enum(['forming', 'joining', 'member']),
  /** `cluster.bootstrapExpect`, or 0 if the sender is not bootstrapping. */
  expect: Type.Integer(),
  /** Set if the sender's settings name a backup to create the cluster from. */
  startsFromBackup: Type.Optional(Type.Boolean()),
  /**
   * The nodes that the sender has contacted, including itself. A member instead lists its voters,
   * if the receiver is still bootstrapping and has not been removed.
   */
  seen: Type.Immutable(Type.Array(initialMember, { maxItems: listedNodesMax })),
  /** Why the sender cannot bootstrap, or empty. */
  obstacle: printable,
  /** Whether that lasts until the operator acts. */
  needsOperator: Type.Optional(Type.Boolean()),
  /** Digest of the configuration that the sender has committed to, or empty. */
  commitment: printable,
  /** Digest of the configuration that the sender is proposing, or empty. */
  proposal: printable,
  /** Digest of the configuration that the receiver should commit to, or empty. */
  commitRequest: printable,
  /** Sent by members: why the receiver is not a member, or empty if it is. */
  nonMemberReason: printable,
  /** The `code` of that `MemberRefusal`, if any. Later releases may add codes. */
  nonMemberCode: Type.Optional(printable),
});

export type Introduction = Readonly<Omit<Type.Static<typeof introductionMessage>, 'version'>>;

/** Identifies an initial configuration, regardless of member order. */
export const configurationDigest = (initialMembers: readonly InitialMember[]): string =>
  hash(
    'sha256',
    JSON.stringify(
      [...initialMembers]
        .sort((a, b) => (a.name < b.name ? -1 : 1))
        .map(({ name, storeId, keyPin }) => [name, storeId, keyPin]),
    ),
  );

export const encodeIntroduction = (introduction: Introduction): Buffer =>
  Buffer.from(JSON.stringify({ version: formatVersion, ...introduction }));

/** Returns undefined for a malformed message. */
export const decodeIntroduction = (bytes: Buffer): Introduction | undefined => {
  if (bytes.length > introductionBytesMax) return undefined;
  const message = parseMessage(introductionMessage, bytes.toString('utf8'));
  if (message === undefined) return undefined;
  const { version: _, ...introduction } = message;
  return [introduction, ...introduction.seen].every(hasValidAddresses) ? introduction : undefined;
};

const hasValidAddresses = ({ peerAddress, apiUrl }: Introduction | InitialMember): boolean =>
  parseHostPort(peerAddress) !== undefined &&
  apiUrl.startsWith('https://') &&
  parseHostPort(apiUrl.slice('https://'.length)) !== undefined;

const isInitialMember = (member: unknown): member is InitialMember =>
  matches(initialMember, member) && hasValidAddresses(member);

/** The voters among `Members.trusted`, as far as an introduction can list them. */
export const listVoters = (trusted: readonly MemberRecord[]): readonly InitialMember[] =>
  trusted
    .filter(({ readReplica }) => readReplica !== true)
    .map(({ name, storeId, keyPin, peerAddress, apiUrl }) => ({
      name,
      storeId,
      keyPin,
      peerAddress,
      apiUrl,
    }))
    .filter(isInitialMember)
    .slice(0, listedNodesMax);

/** The value of `stockade admit --node`. It holds no secret. */
export const formatMemberArgument = ({
  name,
  peerAddress,
  apiUrl,
  storeId,
  keyPin,
}: InitialMember): string => [name, peerAddress, apiUrl, storeId, keyPin].join();

/** Parses {@link formatMemberArgument}. Returns undefined if it is malformed or truncated. */
export const parseMemberArgument = (text: string): InitialMember | undefined => {
  const [name, peerAddress, apiUrl, storeId, keyPin = '', ...rest] = text.split(',');
  if (!/^[0-9a-f]{64}$/.test(keyPin) || rest.length > 0) return undefined;
  const member: unknown = { name, storeId, keyPin, peerAddress, apiUrl };
  return isInitialMember(member) ? member : undefined;
};

/** This node's entry for the initial configuration. */
export const ownInitialMember = (
  { peer, http }: NodeConfig,
  { name, store }: DirectoryIdentity,
  material: PeerMaterial,
): InitialMember => ({
  name,
  storeId: store,
  keyPin: pinOf(material),
  peerAddress: formatAddress(peer.advertise),
  apiUrl: `https://${formatAddress(http.advertise)}`,
});
