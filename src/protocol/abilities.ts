// What a node understands that an earlier release does not. Each node announces its abilities when
// it connects, so that a cluster uses a feature only once all members have been upgraded.

/** The abilities of this release. The names are part of the peer protocol. */
export const abilities = [
  // Since 1.3: libSQL batons that carry a transaction.
  'transaction-batons',
  // Since 1.4: `tables.schema` in the auth file.
  'schema-rule',
  // Since 1.4: the steps of `stockade purge`.
  'purge',
  // Since 1.4: `tables.views`.
  'view-rule',
  // Since 1.4: `audit_reads` in the auth file.
  'audit-reads-rule',
  // Since 1.5: the call `exchangeWitnesses`.
  'witnesses',
  // Since 1.6: writes with a mark.
  'repeatable-writes',
  // Since 1.6: `user:NAME` in the deny list, and the call `deniedDigest`.
  'user-denials',
] as const;

export type Ability = (typeof abilities)[number];
