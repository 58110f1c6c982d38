// The message that nodes exchange during bootstrap and address refresh: JSON in one frame,
// validated strictly. The certificate authenticates the sender, but the content is unverified.

import { hash, X509Certificate } from 'node:crypto';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import { keyPinOf } from '#tls/certificate.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import { parseHostPort } from '#transport/peer-address.ts';

const formatVersion = 1;
/** A message takes a few hundred bytes per listed node. */
export const introductionBytesMax = 64 * 1024;
/** Far more nodes than ever bootstrap together. */
export const listedNodesMax = 64;
const textLengthMax = 400;

/** A node's entry in the initial configuration. */
export interface InitialMember {
  readonly name: string;
  readonly storeId: string;
  /** SHA-256 of the certificate's public key. */
  readonly keyPin: string;
  /** host:port */
  readonly peerAddress: string;
  /** https://host:port */
  readonly apiUrl: string;
}

/**
 * `forming`: bootstrapping a cluster. `joining`: running, but without a cluster record yet.
 * `member`: has a cluster record.
 */
export type Stage = 'forming' | 'joining' | 'member';

export interface Introduction {
  readonly storeId: string;
  /** Random for each process start. Detects two processes with the same name. */
  readonly run: string;
  readonly peerAddress: string;
  readonly apiUrl: string;
  readonly stage: Stage;
  /** `cluster.bootstrapExpect`, or 0 if the sender is not bootstrapping. */
  readonly expect: number;
  /** The nodes that the sender has contacted, including itself. */
  readonly seen: readonly InitialMember[];
  /** Why the sender cannot bootstrap, or empty. */
  readonly obstacle: string;
  /** Digest of the configuration that the sender has committed to, or empty. */
  readonly commitment: string;
  /** Digest of the configuration that the sender is proposing, or empty. */
  readonly proposal: string;
  /** Digest of the configuration that the receiver should commit to, or empty. */
  readonly commitRequest: string;
  /** Sent by members: why the receiver is not a member, or empty if it is. */
  readonly nonMemberReason: string;
}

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
  let value: unknown;
  try {
    value = JSON.parse(bytes.toString('utf8'));
  } catch {
    return undefined;
  }
  return parseIntroduction(value);
};

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const isText = (value: unknown): value is string =>
  typeof value === 'string' && value.length <= textLengthMax && /^[\x20-\x7e]*$/.test(value);

const isStage = (value: unknown): value is Stage =>
  value === 'forming' || value === 'joining' || value === 'member';

const isStoreId = (value: unknown): value is string =>
  typeof value === 'string' && /^[0-9a-f]{32}$/.test(value);

const isAddress = (value: unknown): value is string =>
  isText(value) && parseHostPort(value) !== undefined;

const isUrl = (value: unknown): value is string =>
  isText(value) && value.startsWith('https://') && isAddress(value.slice('https://'.length));

const parseIntroduction = (value: unknown): Introduction | undefined => {
  if (!isObject(value) || value['version'] !== formatVersion) return undefined;
  const { storeId, run, peerAddress, apiUrl, stage, expect, seen, obstacle } = value;
  const { commitment, proposal, commitRequest, nonMemberReason } = value;
  const hasIdentity = isStoreId(storeId) && isText(run) && isAddress(peerAddress) && isUrl(apiUrl);
  const hasTexts = isText(obstacle) && isText(commitment) && isText(proposal);
  if (
    !hasIdentity ||
    !hasTexts ||
    !isText(commitRequest) ||
    !isText(nonMemberReason) ||
    !isStage(stage)
  )
    return undefined;
  if (typeof expect !== 'number' || !Number.isSafeInteger(expect)) return undefined;
  if (!Array.isArray(seen) || seen.length > listedNodesMax) return undefined;
  const initialMembers = seen.map(parseInitialMember);
  if (!initialMembers.every((initialMember) => initialMember !== undefined)) return undefined;
  return {
    storeId,
    run,
    peerAddress,
    apiUrl,
    stage,
    expect,
    seen: initialMembers,
    obstacle,
    commitment,
    proposal,
    commitRequest,
    nonMemberReason,
  };
};

const parseInitialMember = (value: unknown): InitialMember | undefined => {
  if (!isObject(value)) return undefined;
  const { name, storeId, keyPin, peerAddress, apiUrl } = value;
  const isValid =
    isText(name) && isStoreId(storeId) && isText(keyPin) && isAddress(peerAddress) && isUrl(apiUrl);
  return isValid ? { name, storeId, keyPin, peerAddress, apiUrl } : undefined;
};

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
  return parseInitialMember({ name, peerAddress, apiUrl, storeId, keyPin });
};

/** This node's entry for the initial configuration. */
export const ownInitialMember = (
  { peer, http }: NodeConfig,
  { name, store }: DirectoryIdentity,
  { certificate }: PeerMaterial,
): InitialMember => ({
  name,
  storeId: store,
  keyPin: keyPinOf(new X509Certificate(certificate)),
  peerAddress: formatAddress(peer.advertise),
  apiUrl: `https://${formatAddress(http.advertise)}`,
});
