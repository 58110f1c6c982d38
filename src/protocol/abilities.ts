// What a node understands that an earlier release does not. A greeting names no release, so nodes
// tell releases apart by the abilities that they announce when they connect.

/** The abilities of this release. The names are part of the peer protocol. */
export const abilities = [
  // 1.6 and 1.7 ask for these two. Without them, such a node would take this one for the older, and
  // advise upgrading it.
  'witnesses',
  'user-denials',
  // 2.0 refuses a peer that lacks it.
  'bulk-steps',
  // Since 2.0.
  'read-leases',
] as const;

export type Ability = (typeof abilities)[number];

/**
 * A peer that lacks this ability is refused as too old. When you raise it, delete what exists only
 * for the peers that are then refused: previous-release.ts, and the remarks that point to it.
 *
 * cli/check/check-upgrade.ts and its marker serve the files of every 1.x release, and so stay.
 */
export const oldestPeer: { readonly release: string; readonly ability: Ability } = {
  release: '2.0',
  ability: 'read-leases',
};
