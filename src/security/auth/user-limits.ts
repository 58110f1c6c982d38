// The keys of a user in the auth file that need no conversion. One entry here is validated and
// published, counts as a change of the user, and is available as `principal.limits.KEY`.
import * as Type from 'typebox';

const timeLimit = (description: string) =>
  Type.Optional(Type.Integer({ description, minimum: 10, maximum: 3_600_000 }));

export const libsqlReadLevels = ['weak', 'linearizable', 'none'] as const;

/** The default of `libsql_freshness_ms`. It outlasts an election. */
export const libsqlFreshnessMs = 5000;

export const userLimits = Type.Object({
  statement_deadline_ms: timeLimit("Time limit for one read. Defaults to the server's limit."),
  write_timeout_ms: timeLimit("Time limit for one write. Defaults to the server's limit."),
  libsql_read_level: Type.Optional(
    Type.Enum(libsqlReadLevels, {
      description:
        'The consistency of reads by libSQL clients. With weak, the default, the leader serves them. Otherwise the node that has the client does. With none, a client may not see its own writes.',
    }),
  ),
  libsql_freshness_ms: timeLimit(
    `With the level none, a node whose data is older leaves the read to the leader. Defaults to ${libsqlFreshnessMs}.`,
  ),
  audit_reads: Type.Optional(
    Type.Boolean({ description: "Records the user's reads in the audit log, without values." }),
  ),
});

export type UserLimits = Readonly<Type.Static<typeof userLimits>>;
