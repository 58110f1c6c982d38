// Compares the SQLite engine fingerprints of peers (src/db/determinism/engine-fingerprint.ts). A
// peer with a different architecture or floating-point results would diverge, so it is refused.
// A peer may announce another version of SQLite, because it has not applied the switch yet, or
// connected before it. What depends on the version cannot be compared then.
import { sqliteVersions, sqliteVersionsFrom } from '#base/sqlite-versions.ts';
import type { Admission, PeerIdentity } from '#replication/transport/transport.ts';

const requiredEqual = new Set(['arch', 'floats']);

const parseFingerprint = (engine: string): ReadonlyMap<string, string> =>
  new Map(
    engine.split(' ').map((pair) => {
      const separator = pair.indexOf('=');
      return [pair.slice(0, separator), pair.slice(separator + 1)] as const;
    }),
  );

const independentOfSqlite = new Set(['arch', 'extensions']);

/** The fields that both engines report, and that can be compared, with their two values. */
const differencesOf = (own: string, other: string) => {
  const [ours, theirs] = [parseFingerprint(own), parseFingerprint(other)];
  const isSameSqlite = ours.get('sqlite') === theirs.get('sqlite');
  return [...ours]
    .map(([name, ownValue]) => ({ name, ownValue, peerValue: theirs.get(name) ?? ownValue }))
    .filter(({ name }) => isSameSqlite || independentOfSqlite.has(name))
    .filter(({ ownValue, peerValue }) => ownValue !== peerValue);
};

/** Why two engines are incompatible, or undefined. */
export const engineRefusal = (own: string, other: string): string | undefined => {
  const difference = differencesOf(own, other).find(({ name }) => requiredEqual.has(name));
  if (difference === undefined) return undefined;
  const { name, ownValue, peerValue } = difference;
  return `its engine has ${name} ${peerValue}, this node's ${ownValue}: they would compute different data`;
};

/** The engine fingerprints of this node and its peers. */
export class EngineFingerprints {
  #own: string;
  readonly #peers = new Map<string, string>();
  /** Those of `#peers` that differ from `#own`. Each batch of writes asks for them. */
  readonly #others = new Map<string, string>();

  constructor(own: string) {
    this.#own = own;
  }

  get own(): string {
    return this.#own;
  }

  /** This node has switched to another SQLite. */
  set own(engine: string) {
    this.#own = engine;
    for (const [name, peerEngine] of this.#peers) this.#record(name, peerEngine);
  }

  /** For the greeting. Stockade 2.0 would take any further field for another engine. */
  get announced(): string {
    return sqliteVersions.length > 1 ? `${this.#own} has=${sqliteVersions.join()}` : this.#own;
  }

  /** Fingerprints that differ from this node's, by peer name. */
  get others(): ReadonlyMap<string, string> {
    return this.#others;
  }

  /** Whether one of the members had another engine when it last connected. */
  differAmong(isMember: (name: string) => boolean): boolean {
    return this.#others.size > 0 && this.#others.keys().some(isMember);
  }

  /** The versions of SQLite that a peer had when it last connected. */
  sqliteVersionsOf(name: string): readonly string[] {
    return sqliteVersionsFrom(parseFingerprint(this.#peers.get(name) ?? '').get('has'));
  }

  /** Refuses an otherwise admitted peer if its engine is incompatible. */
  admit({ name, engine }: PeerIdentity, admission: Admission): Admission {
    if (admission.kind === 'refused') return admission;
    const reason = engineRefusal(this.#own, engine);
    if (reason !== undefined) return { kind: 'refused', reason };
    if (engine !== '') this.#record(name, engine);
    return admission;
  }

  #record(name: string, engine: string): void {
    this.#peers.set(name, engine);
    if (differencesOf(this.#own, engine).length > 0) this.#others.set(name, engine);
    else this.#others.delete(name);
  }
}
