// What the log says of a link to another node that came or went, with what to do where the reason
// alone says it to nobody.

const hints = [
  {
    // OpenSSL's words, heard by whoever was away while the CA was replaced.
    of: /^(?:SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_)/,
    hint: 'Its certificate is of an authority that peer.ca does not hold. If the CA was replaced meanwhile: "A node that was away" in docs/CERTIFICATES.md.',
  },
  {
    // A restarted node never hears it: its former process is gone.
    of: /another run of this node took its place/,
    hint: "Another process runs with this node's name, key and disk: a copy of its directory. Stop the copy: together they can lose what was acknowledged.",
  },
] as const;

/** The fields of such a line. */
export const linkFields = (peer: string, up: boolean, reason: string): object => {
  const known = up ? undefined : hints.find(({ of }) => of.test(reason));
  return { peer, up, reason, ...(known === undefined ? {} : { hint: known.hint }) };
};
