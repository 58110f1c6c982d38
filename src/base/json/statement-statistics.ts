// The body of `GET /statements`, for the API server, the command line and the console.
import * as Type from 'typebox';
import { closedObject } from './shapes.ts';

const amount = (description: string) => Type.Number({ minimum: 0, description });

const listedStatement = closedObject({
  user: Type.String(),
  text: Type.String({ description: 'The statement, with `?` in place of each literal.' }),
  calls: amount('How often it ran.'),
  errors: amount('How many of the calls failed.'),
  rows: amount('Rows returned or changed.'),
  total_ms: amount('The time for which it ran.'),
  longest_ms: amount('The time of its longest call.'),
  writer_ms: amount('The part of `total_ms` for which it held the writer.'),
});

export const statementStatisticsBody = closedObject(
  {
    statements: Type.Array(listedStatement),
    unanswered: Type.Immutable(
      Type.Array(Type.String(), { description: 'The members that did not respond.' }),
    ),
  },
  { description: 'The sums over the members that responded.' },
);

export type ListedStatement = Type.Static<typeof listedStatement>;
export type StatementList = Type.Static<typeof statementStatisticsBody>;
