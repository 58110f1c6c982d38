// Tracks the data formats that peers announce in their hello, and keeps those that cannot read the
// cluster's format away from it. See "Changing a format" in docs/reference/compatibility.md.
import type { Admission, PeerIdentity } from '#transport/transport.ts';
import { dataFormat } from '#version.ts';

export class PeerFormats {
  readonly #isSwitched: () => boolean;
  readonly #supporters = new Set<string>();

  /** @param isSwitched whether this node's data directory has the newest format */
  constructor(isSwitched: () => boolean) {
    this.#isSwitched = isSwitched;
  }

  /** Whether a peer supported the newest format when it last connected. */
  isSupportedBy(name: string): boolean {
    return this.#supporters.has(name);
  }

  /** Refuses an otherwise admitted peer if it cannot read the format that is in use. */
  admit(peer: Pick<PeerIdentity, 'name' | 'dataFormat'>, admission: Admission): Admission {
    if (admission.kind === 'refused') return admission;
    if ((peer.dataFormat ?? 0) >= dataFormat) {
      this.#supporters.add(peer.name);
      return admission;
    }
    this.#supporters.delete(peer.name);
    if (!this.#isSwitched()) return admission;
    const reason = `this cluster has switched to data format ${dataFormat}, which the release on ${peer.name} does not support; upgrade ${peer.name}`;
    return { kind: 'refused', reason };
  }
}
