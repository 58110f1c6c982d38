// The rules for users that an earlier release does not know.
//
// A node refuses a whole auth file that has an unknown key, and keeps its previous users. It would
// then miss the new rule, and every later revocation. So `stockade user` introduces such a rule
// only if all members have announced its ability. From then on, nodes refuse a peer without it.
import type { Ability } from '#protocol/abilities.ts';
import type { UserEntry } from './auth-file-schema.ts';

export interface NewerRule {
  /** The option of `stockade user rules` that sets the rule. */
  readonly option: string;
  readonly ability: Ability;
  /** Whether the entry has the rule's key, with any value. */
  readonly isIn: (user: UserEntry) => boolean;
}

const newerRules: readonly NewerRule[] = [
  { option: '--views', ability: 'view-rule', isIn: ({ tables }) => tables?.views !== undefined },
  {
    option: '--schema',
    ability: 'schema-rule',
    isIn: ({ tables }) => tables?.schema !== undefined,
  },
  {
    option: '--audit-reads',
    ability: 'audit-reads-rule',
    isIn: (user) => user.audit_reads !== undefined,
  },
];

/** The rules that a node has to understand in order to enforce these users. */
export const newerRulesIn = (users: readonly UserEntry[]): readonly NewerRule[] =>
  newerRules.filter(({ isIn }) => users.some(isIn));
