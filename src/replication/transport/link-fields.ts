// Log fields for peer connection changes, with hints for reasons that need explanation.

const hints = [
  {
    // OpenSSL reports these on a node that was offline during a CA rotation.
    pattern: /^(?:SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_)/,
    hint: 'The peer certificate was issued by a CA that is not in peer.ca. If the CA was replaced meanwhile: "Replacing a CA" in docs/guides/certificates.md.',
  },
  {
    // A normal restart does not cause this, because the previous process has exited.
    pattern: /replaced by another process of this node/,
    hint: "Another process runs with this node's name, key and disk: a copy of its directory. Stop the copy: running both can lose acknowledged writes.",
  },
] as const;

/** The fields to log when a peer connects or disconnects. */
export const linkLogFields = (peer: string, up: boolean, reason: string): object => {
  const match = up ? undefined : hints.find(({ pattern }) => pattern.test(reason));
  return { peer, up, reason, ...(match === undefined ? {} : { hint: match.hint }) };
};
