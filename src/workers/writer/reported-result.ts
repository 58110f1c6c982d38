// The result of a request as the writer reports it to the node: without the data of its entry,
// which the node builds itself.
import type { ExecutedRequest, RefusedRequest, StaleRequest } from '#db/writer/writer.ts';

export type ReportedExecution = Omit<ExecutedRequest, 'data'>;

export type ReportedResult = ReportedExecution | StaleRequest | RefusedRequest;

/** Drops the data of an executed request. */
export const withoutData = <Result extends ExecutedRequest>({
  data: _data,
  ...reported
}: Result): Omit<Result, 'data'> => reported;
