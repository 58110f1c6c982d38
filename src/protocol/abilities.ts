// What a node understands that an earlier release does not. A greeting names no release, so nodes
// tell releases apart by the abilities that they announce when they connect.

/** The abilities of this release. The names are part of the peer protocol. */
export const abilities = [
  // Without it, a node of 1.6 would take this one for the older, and advise upgrading it.
  'witnesses',
  // Every peer has these three. They are announced because 1.7 asks for them.
  'user-denials',
  'erases-results',
  'bulk-steps',
  // Since 2.0. By this, a later release can refuse 1.7.
  'read-leases',
] as const;

export type Ability = (typeof abilities)[number];

/**
 * A peer that lacks this ability is refused as too old.
 *
 * These exist only for a peer that runs this release. Delete them when you raise it:
 *
 * - the first four abilities, except the one for which a refused release asks;
 * - `olderAnswer` and `hasOlderVoter` in replication/read-lease.ts, and the lease that
 *   server/node-state.ts assumes instead;
 * - the key under which server/voters/compared-settings.ts reports `compat.doubleQuotedStrings`;
 * - the exception for `resultTooLargePrefix` in http/queue/batch-outcome.ts;
 * - `hasStaleData` being optional in cluster/peers/purge-messages.ts;
 * - `httpsNames` being optional in cluster/renewal/renewal-messages.ts, and the fallback for it in
 *   cli/check/check-hosts.ts;
 * - `sentMs` and `electionMs` being absent from a decoded heartbeat or its reply.
 *
 * cli/check/check-upgrade.ts and its marker serve the files of every 1.x release, and so stay.
 */
export const oldestPeer: { readonly release: string; readonly ability: Ability } = {
  release: '1.7',
  ability: 'bulk-steps',
};
