// Log fields for peer connection changes.

/** OpenSSL reports these on a node that was offline during a CA rotation. */
const unknownIssuerCodes = /^(?:SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_)/;

const hint =
  'The peer certificate was issued by a CA that is not in peer.ca. If the CA was replaced meanwhile: "Replacing a CA" in docs/guides/certificates.md.';

/** The fields to log when a peer connects or disconnects. */
export const linkLogFields = (peer: string, up: boolean, reason: string): object => ({
  peer,
  up,
  reason,
  ...(!up && unknownIssuerCodes.test(reason) && { hint }),
});
