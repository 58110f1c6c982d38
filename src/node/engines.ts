// Which engine each node computes with (src/db/engine-fingerprint.ts). Nodes of another
// architecture, or whose arithmetic gives other bits, would end with other data: they are not
// heard. Another version of the engine is shown and allowed, or no cluster could ever be upgraded.
import { featureLevel, firstLevel } from '#command/feature-level.ts';
import type { Admission, PeerIdentity } from '#transport/transport.ts';

/** What two nodes must have in common. */
const deciding = ['arch', 'floats', 'logs'] as const;

const valuesOf = (engine: string): ReadonlyMap<string, string> =>
  new Map(
    engine.split(' ').map((pair) => {
      const at = pair.indexOf('=');
      return [pair.slice(0, at), pair.slice(at + 1)] as const;
    }),
  );

/** Why a node with this engine is not heard; undefined: it is. A node that tells nothing is old. */
export const engineRefusal = (own: string, other: string): string | undefined => {
  const [ours, theirs] = [valuesOf(own), valuesOf(other)];
  for (const name of deciding) {
    const [here, there] = [ours.get(name), theirs.get(name)];
    if (here === undefined || there === undefined || here === there) continue;
    return `its engine has ${name} ${there}, this node's ${here}: they would compute different data`;
  }
  return undefined;
};

/** The engines of a node and its peers. */
export class Engines {
  /** This node's. */
  readonly own: string;
  /** The highest feature level that it tells and writes. */
  readonly level: number;
  readonly #heard = new Map<string, string>();
  /** Feature levels below this node's, as peers told them last. */
  readonly #lower = new Map<string, number>();

  /** @param heldAt `compat.featureLevel` */
  constructor(own: string, heldAt = 0) {
    this.own = own;
    this.level = heldAt === 0 ? featureLevel : heldAt;
  }

  /** What peers told, by name, as far as it is another one than here. */
  get others(): ReadonlyMap<string, string> {
    return new Map([...this.#heard].filter(([, engine]) => engine !== this.own));
  }

  /** The highest feature level that all members know; one that was never heard counts as able. */
  commonLevel(isMember: (name: string) => boolean): number {
    let { level } = this;
    for (const [name, told] of this.#lower) if (told < level && isMember(name)) level = told;
    return level;
  }

  /** What a peer's engine makes of its admission. */
  admit({ name, engine, featureLevel: told }: PeerIdentity, admission: Admission): Admission {
    if (admission.kind === 'refused') return admission;
    const reason = engineRefusal(this.own, engine);
    if (reason !== undefined) return { kind: 'refused', reason };
    if (engine !== '') this.#heard.set(name, engine);
    if (told < featureLevel) this.#lower.set(name, Math.max(firstLevel, told));
    else this.#lower.delete(name);
    return admission;
  }
}
