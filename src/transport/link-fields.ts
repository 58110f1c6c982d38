// Log fields for peer connection changes, with hints for reasons that need explanation.

const hints = [
  {
    // OpenSSL reports these on a node that was offline during a CA rotation.
    of: /^(?:SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_)/,
    hint: 'Its certificate is of an authority that peer.ca does not hold. If the CA was replaced meanwhile: "A node that was away" in docs/CERTIFICATES.md.',
  },
  {
    // A normal restart does not cause this, because the previous process has exited.
    of: /another run of this node took its place/,
    hint: "Another process runs with this node's name, key and disk: a copy of its directory. Stop the copy: together they can lose what was acknowledged.",
  },
] as const;

/** The fields to log when a peer connects or disconnects. */
export const linkFields = (peer: string, up: boolean, reason: string): object => {
  const known = up ? undefined : hints.find(({ of }) => of.test(reason));
  return { peer, up, reason, ...(known === undefined ? {} : { hint: known.hint }) };
};
