// Compares the SQLite engine fingerprints of peers (src/db/determinism/engine-fingerprint.ts). A
// peer with a different architecture or floating-point results would diverge, so it is refused. A
// different SQLite version is only reported, because rolling upgrades need it.
import type { Admission, PeerIdentity } from '#replication/transport/transport.ts';

const requiredEqual = ['arch', 'floats'] as const;

const parseFingerprint = (engine: string): ReadonlyMap<string, string> =>
  new Map(
    engine.split(' ').map((pair) => {
      const separator = pair.indexOf('=');
      return [pair.slice(0, separator), pair.slice(separator + 1)] as const;
    }),
  );

/** Why two engines are incompatible, or undefined. Compares the fields that both report. */
export const engineRefusal = (own: string, other: string): string | undefined => {
  const [ours, theirs] = [parseFingerprint(own), parseFingerprint(other)];
  for (const name of requiredEqual) {
    const [ownValue, peerValue] = [ours.get(name), theirs.get(name)];
    if (ownValue === undefined || peerValue === undefined || ownValue === peerValue) continue;
    return `its engine has ${name} ${peerValue}, this node's ${ownValue}: they would compute different data`;
  }
  return undefined;
};

/** The engine fingerprints of this node and its peers. */
export class EngineFingerprints {
  readonly own: string;
  readonly #peers = new Map<string, string>();

  constructor(own: string) {
    this.own = own;
  }

  /** Fingerprints that differ from this node's, by peer name. */
  get others(): ReadonlyMap<string, string> {
    return new Map([...this.#peers].filter(([, engine]) => engine !== this.own));
  }

  /** Whether one of the members had another engine when it last connected. */
  differAmong(isMember: (name: string) => boolean): boolean {
    for (const [name, engine] of this.#peers) {
      if (engine !== this.own && isMember(name)) return true;
    }
    return false;
  }

  /** Refuses an otherwise admitted peer if its engine is incompatible. */
  admit({ name, engine }: PeerIdentity, admission: Admission): Admission {
    if (admission.kind === 'refused') return admission;
    const reason = engineRefusal(this.own, engine);
    if (reason !== undefined) return { kind: 'refused', reason };
    if (engine !== '') this.#peers.set(name, engine);
    return admission;
  }
}
