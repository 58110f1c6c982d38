// The result of a request as the writer reports it to the node: without its proposal,
// which the node builds itself.
import type { ExecutedRequest, RefusedRequest, StaleRequest } from '#db/writer/writer.ts';

export type ReportedExecution = Omit<ExecutedRequest, 'proposal' | 'entryBytes'>;

export type ReportedResult = ReportedExecution | StaleRequest | RefusedRequest;

/** Drops the proposal of an executed request, and its size. */
export const withoutProposal = <Result extends ExecutedRequest>({
  proposal: _proposal,
  entryBytes: _entryBytes,
  ...reported
}: Result): Omit<Result, 'proposal' | 'entryBytes'> => reported;
