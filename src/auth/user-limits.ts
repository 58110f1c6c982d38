// The keys of a user in the auth file that need no conversion. One entry here is validated and
// published, counts as a change of the user, and is available as `principal.limits.KEY`.
import * as Type from 'typebox';

const timeLimit = (description: string) =>
  Type.Optional(Type.Integer({ description, minimum: 10, maximum: 3_600_000 }));

export const userLimits = Type.Object({
  statement_deadline_ms: timeLimit("Time limit for one read. Defaults to the server's limit."),
  write_timeout_ms: timeLimit("Time limit for one write. Defaults to the server's limit."),
});

export type UserLimits = Readonly<Type.Static<typeof userLimits>>;
