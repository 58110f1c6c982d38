// Makes malformed certificate chains from valid ones. A leaf names a key that the attacker has, so
// the handshake completes whenever OpenSSL can still parse the chain.
import { createPrivateKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { certificateBlocksIn, decodePem } from '#security/tls/pem.ts';
import {
  constructed,
  type DerNode,
  derNode,
  encodeTree,
  parseTree,
  withKey,
} from '#test/security/tls/der-tree.ts';
import type { RawIdentity } from '#test/security/tls/raw-tls.ts';
import { type RandomInteger, seededRandom } from '../soak/seeded-random.ts';

/** @param chain PEM, leaf first */
export const identityFrom = (chain: string, key: string): RawIdentity => ({
  chain: certificateBlocksIn(chain).map(decodePem),
  key: createPrivateKey(key),
});

const ecKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
const attackerKeys: readonly KeyObject[] = [
  ecKey,
  generateKeyPairSync('ed25519').privateKey,
  generateKeyPairSync('rsa', { modulusLength: 1024 }).privateKey,
  generateKeyPairSync('rsa-pss', { modulusLength: 1024, hashAlgorithm: 'sha256' }).privateKey,
];

interface LimboCase {
  readonly peer_certificate: string;
  readonly peer_certificate_key?: string;
  readonly untrusted_intermediates: readonly string[];
  readonly trusted_certs: readonly string[];
}

const limboFile = new URL('../../test/conformance/x509-limbo/limbo.json.gz', import.meta.url);
const limboCases: readonly LimboCase[] = JSON.parse(
  String(gunzipSync(readFileSync(limboFile))),
).testcases;

/** The chains of x509-limbo, which have most of the extensions that exist. */
export const limboIdentities: readonly RawIdentity[] = limboCases.map((one) => ({
  chain: [one.peer_certificate, ...one.untrusted_intermediates, ...one.trusted_certs].map(
    decodePem,
  ),
  key: one.peer_certificate_key === undefined ? ecKey : createPrivateKey(one.peer_certificate_key),
}));

const sizes = [0, 0, 0, 1, 1, 2, 3, 4, 16, 127, 128, 255, 700, 4000];
const byteValues = [0, 1, 2, 0x0a, 0x2c, 0x41, 0x7f, 0x80, 0x81, 0xff];

const nodesIn = (root: DerNode): readonly DerNode[] => [root, ...root.children.flatMap(nodesIn)];

/** The same seed makes the same changes. Keys and serial numbers differ between runs. */
export class Mutator {
  readonly #below: RandomInteger;
  readonly #trusted: readonly RawIdentity[];

  /** @param trusted chains, with their CA, that the target accepts */
  constructor(seed: number, trusted: readonly RawIdentity[]) {
    this.#below = seededRandom(seed);
    this.#trusted = trusted;
  }

  /** Makes them one at a time, so that the fuzzer stays free to watch the node. */
  *take(count: number): Generator<RawIdentity> {
    for (let made = 0; made < count; made++) yield this.#next();
  }

  #next(): RawIdentity {
    const kind = this.#pick(['forged', 'forged', 'forged', 'limbo', 'limbo', 'valid leaf']);
    const original = this.#pick(kind === 'limbo' ? limboIdentities : this.#trusted);
    const [leaf = Buffer.of(), ...issuers] = original.chain;
    // The holder of a valid certificate, such as a removed member, can still add others to it.
    if (kind === 'valid leaf') {
      const mutants = issuers.map((der) => this.#mutate(parseTree(der)));
      return { chain: [leaf, ...mutants], key: original.key };
    }
    const key = this.#pick(attackerKeys);
    const kept = issuers.slice(0, this.#below(3));
    const mutants = kept.map((der) => (this.#below(2) === 0 ? der : this.#mutate(parseTree(der))));
    return { chain: [this.#mutate(withKey(leaf, key)), ...mutants], key };
  }

  #mutate(certificate: DerNode): Buffer {
    for (let left = this.#pick([1, 1, 1, 2, 3]); left > 0; left--) {
      const nodes = nodesIn(certificate);
      const node = this.#pick(nodes);
      if (this.#below(5) === 0) this.#changeHeader(node);
      else if (node.children.length === 0) this.#changeBytes(node);
      else this.#changeChildren(node, this.#pick(nodes));
    }
    const der = encodeTree(certificate);
    if (this.#below(10) === 0) der[this.#below(der.length)] = this.#below(256);
    return der;
  }

  #changeHeader(node: DerNode): void {
    if (this.#below(4) === 0) node.length = this.#pick(['padded', 'indefinite'] as const);
    else node.tag = this.#tag();
  }

  #changeBytes(node: DerNode): void {
    const at = this.#below(Math.max(node.bytes.length, 1));
    const [before, after] = [node.bytes.subarray(0, at), node.bytes.subarray(at + 1)];
    const variants = [
      [this.#bytes()],
      [before],
      [before, Buffer.of(this.#below(256)), after],
      [before, this.#bytes(), after],
    ];
    node.bytes = Buffer.concat(this.#pick(variants));
  }

  #changeChildren({ children }: DerNode, other: DerNode): void {
    const copyOf = (node: DerNode): DerNode => parseTree(encodeTree(node));
    const invented = derNode(this.#tag(), this.#bytes());
    const explicitInteger = derNode(0xa0 + this.#below(4), Buffer.of(2, 1, this.#below(4)));
    const insertions = [
      [],
      [invented],
      [invented],
      [explicitInteger],
      [copyOf(other)],
      children.map(copyOf),
    ];
    // Optional fields come last, so a parser most often tolerates an addition there.
    const at = this.#pick([children.length, this.#below(children.length)]);
    children.splice(at, this.#below(2), ...this.#pick(insertions));
  }

  /** Mostly universal, and with a small number. */
  #tag(): number {
    const tagClass = this.#pick([0, 0, 0, 0x80]);
    return tagClass | this.#pick([0, constructed]) | this.#below(this.#pick([4, 8, 32]));
  }

  #bytes(): Buffer {
    return Buffer.alloc(this.#pick(sizes), this.#pick(byteValues));
  }

  #pick<Item>(items: readonly Item[]): Item {
    const item = items[this.#below(items.length)];
    if (item === undefined) throw new Error('there is nothing to pick from');
    return item;
  }
}
