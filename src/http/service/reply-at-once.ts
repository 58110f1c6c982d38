// Requests that rqlite answers with a success that holds an error, wherever they arrive and before
// anybody looks who leads. Its clients know these answers; nothing of such a request is done.
import { type DataReply, type DataRequest, failedReply } from './data-request.ts';

/** No statement ever began within so short a time. */
const overAtOnceMs = 0.001;

/** The reply to a request that need not be tried; undefined for the rest. */
export const replyAtOnce = ({ kind, dbTimeoutMs }: DataRequest): DataReply | undefined => {
  if (kind !== 'execute' && kind !== 'query' && kind !== 'request') return undefined;
  if (dbTimeoutMs === undefined || dbTimeoutMs > overAtOnceMs) return undefined;
  return failedReply('context deadline exceeded');
};
