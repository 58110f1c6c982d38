// Size and time limits of the join protocol.

const kib = 1024;

/** Tokens are for immediate use and must not become long-lived credentials. */
export const tokenTtlMsMax = 60 * 60_000;
/** A shorter lifetime would be unusable. */
export const tokenTtlMsMin = 1000;
/** Fits five addresses of maximum length. */
export const tokenTextBytesMax = 4 * kib;
export const tokenAddressesMax = 5;

/** A request contains two signing requests of less than 1 KiB each. */
export const joinRequestBytesMax = 16 * kib;
/** A response contains certificates, the cluster record and the auth file. */
export const joinResponseBytesMax = 4 * 1024 * kib;

/** How long the listener waits for the request. */
export const joinRequestTimeoutMs = 10_000;
/** The whole join, including an operator's confirmation and the commit. */
export const joinTimeoutMs = 120_000;
/** How long a joining node waits for the handshake and the CA certificate. */
export const joinOfferTimeoutMs = 10_000;
/** The timeout of the reachability check. */
export const reachabilityTimeoutMs = 5000;

/** The size of the reachability probe. */
export const probeBytes = 16;
