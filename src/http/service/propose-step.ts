// Proposes one step of a load on the leader, for this node or for the one that forwarded it.

import { CodedError } from '#errors.ts';
import { errorResponse } from '#http/error-response.ts';
import { loadStepDeadlineMs } from '#http/limits.ts';
import type { Backend, ProposeReply } from '#protocol/backend.ts';
import { decodeLoadStep, encodeLoadStep, type LoadStep } from '#protocol/load-step.ts';
import { decodeOutcome, type Outcome, renderBits } from '#protocol/outcome.ts';
import { type DataReply, type DataRequest, resultsReply } from './data-request.ts';

/** What a proposal came to. */
const dataReplyOf = (reply: ProposeReply): DataReply => {
  if (reply.kind === 'refused') {
    return { kind: 'error', answer: errorResponse(reply.code, reply.message, reply.applied) };
  }
  const outcome = outcomeFrom(reply.outcome);
  if (outcome?.kind !== 'results') {
    const message = 'It was applied, but its result cannot be read';
    return { kind: 'error', answer: errorResponse('result_lost', message, 'yes') };
  }
  const { json, error } = outcome;
  return resultsReply(json, reply.index, error);
};

const outcomeFrom = (bytes: Uint8Array): Outcome | undefined => {
  try {
    return decodeOutcome(bytes);
  } catch {
    return undefined;
  }
};

/**
 * Proposes a step of a file, this API server's own or one that another node's API server has sent.
 */
export const proposeFileStep = (
  backend: Pick<Backend, 'propose'>,
  request: DataRequest,
): Promise<DataReply> => {
  const step = stepOf(request);
  if (step === undefined) {
    const message = 'this step of a load cannot be read';
    const answer = errorResponse('bad_request', message, 'no');
    return Promise.resolve({ kind: 'error', answer });
  }
  const proposal = {
    command: encodeLoadStep(step),
    render: renderBits.wanted,
    user: request.user,
    requestId: request.requestId,
    long: true,
    frees: false,
    deadlineMs: loadStepDeadlineMs,
  };
  return new Promise((resolve) =>
    backend.propose(proposal, (reply) => resolve(dataReplyOf(reply))),
  );
};

const stepOf = (request: DataRequest): LoadStep | undefined => {
  const bytes = request.statements[0]?.positional[0];
  if (!(bytes instanceof Uint8Array)) return undefined;
  try {
    const step = decodeLoadStep(bytes);
    return step.user !== request.user ? undefined : step;
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
};
