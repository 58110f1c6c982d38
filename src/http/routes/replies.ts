// Responses and waits that several routes share.
import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { jsonType } from '#http/go-json.ts';
import type { BackendRefusal } from '#protocol/backend.ts';

declare global {
  interface JSON {
    /** A value that JSON.stringify writes as exactly this text. */
    rawJSON(text: string): object;
  }
}

/** Like JSON.stringify, but writes a bigint as a number with all its digits. */
export const toJson = (value: unknown): string =>
  JSON.stringify(value, (_key, member: unknown) =>
    typeof member === 'bigint' ? JSON.rawJSON(String(member)) : member,
  );

/** Sends JSON that a handler has rendered itself. `?pretty` indents a string, but not a Buffer. */
export const sendJson = (reply: FastifyReply, json: string | Buffer): FastifyReply =>
  reply.type(jsonType).send(json);

/** Names the node that did the work. An empty `address` means this node. */
export const setServedBy = (reply: FastifyReply, address = ''): FastifyReply =>
  reply.header('x-rqlite-served-by', address || reply.server.services.advertisedAddress);

/** rqlite's response to a successful administrative request: typed as JSON, but empty. */
export const sendDone = (reply: FastifyReply): FastifyReply =>
  setServedBy(reply).type(jsonType).send();

/** Redirects to the same request on another node. */
export const redirectTo = (reply: FastifyReply, apiUrl: string): FastifyReply =>
  reply.redirect(`${apiUrl}${reply.request.url}`, 301);

export const refusalError = ({ code, message, applied }: BackendRefusal, prefix = ''): CodedError =>
  new CodedError(code, `${prefix}${message}`, { applied });

export const noLeaderError = (): CodedError => new CodedError('no_leader', 'leader not found');

/** The value of `time` in a response, or undefined without `?timings`. */
export const elapsedSeconds = ({ state, server }: FastifyRequest): number | undefined =>
  state.parameters.timings
    ? Number(((server.services.nowMs() - state.startedMs) / 1000).toFixed(9))
    : undefined;

/** Waits briefly for an election to finish. @throws CodedError `no_leader` */
export const waitForLeader = async ({ state, server }: FastifyRequest): Promise<void> => {
  if (!(await server.services.data.waitForLeader(state.parameters.timeoutMs)))
    throw noLeaderError();
};

/** The leader's API URL, or undefined on the leader itself. @throws CodedError `no_leader` */
export const remoteLeaderUrl = ({ server }: FastifyRequest): string | undefined => {
  const { role, leader } = server.services.backend.view;
  if (role === 'leader') return undefined;
  if (leader === undefined) throw noLeaderError();
  return leader.apiUrl;
};

/** Waits until this node has applied all that the leader has committed. @throws CodedError */
export const catchUp = async ({ state, server }: FastifyRequest): Promise<void> => {
  const { backend } = server.services;
  const { timeoutMs } = state.parameters;
  const reply = await backend.readIndex('linearizable', timeoutMs);
  if (reply.kind === 'refused') throw new CodedError(reply.code, reply.message);
  if (!(await backend.whenApplied(reply.index, timeoutMs)))
    throw new CodedError('timeout', 'This node did not catch up with the leader in time');
};
