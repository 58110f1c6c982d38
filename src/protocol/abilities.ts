// What a node understands that an earlier release does not. Each node announces its abilities when
// it connects, so that a cluster uses a feature only once all members have been upgraded.

/** The abilities of this release. The names are part of the peer protocol. */
export const abilities = [
  // Every peer has these. They are still announced, because 1.6 asks for some of them.
  'transaction-batons',
  'schema-rule',
  'purge',
  'view-rule',
  'audit-reads-rule',
  'witnesses',
  'repeatable-writes',
  'user-denials',
  // Since 1.7: `Maintenance.erases_results`.
  'erases-results',
  // Since 1.7: see bulk-step.ts.
  'bulk-steps',
] as const;

export type Ability = (typeof abilities)[number];

/** A greeting names no release, so a peer is refused as older if it lacks this ability. */
export const oldestPeer: { readonly release: string; readonly ability: Ability } = {
  release: '1.6',
  ability: 'user-denials',
};
