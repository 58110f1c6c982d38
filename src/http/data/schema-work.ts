// Without `transaction` each change of the schema has a commit, and most a reading of the whole
// schema. The guard says what that takes; only here is it known how the statements were sent.
import { type CodedAnswer, codedAnswer } from '#http/coded-answer.ts';
import { schemaWorkMsMax } from '#limits.ts';

const tooMany =
  'Without a transaction, so many changes of a schema of this size would hold up all writes for too long; send them with transaction (in SQL text: between BEGIN and COMMIT), split them into several requests, or have a user with the permission heavy run them';

/** The refusal of a request whose verdicts have so much `schemaWork` together, if there is one. */
export const refuseSchemaWork = (ms: number, transaction: boolean): CodedAnswer | undefined =>
  transaction || ms <= schemaWorkMsMax
    ? undefined
    : codedAnswer('statement_too_expensive', tooMany, 'no');
