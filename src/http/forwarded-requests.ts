// Serves the data requests that other nodes forward (service/forwarding.ts). The leader runs each
// through its own data service, with its own record of the user, its own tokens and its own deny
// list. A refusal travels as the status and the body that a route would send.

import { LRUCache } from 'lru-cache';
import { CodedError } from '#base/errors.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { payloadBytesMax, resultIdleMs } from '#base/limits.ts';
import { atOnce } from '#base/sliced.ts';
import {
  decodeForwardHeader,
  decodeForwardRequest,
  encodeForwardReply,
  type ForwardRequest,
  type Holder,
  newRoutedId,
} from '#protocol/forward.ts';
import { type ListLimits, protoPieceBytes } from '#protocol/protobuf.ts';
import { statementLimitsFor } from '#protocol/statement-codec.ts';
import type { Auth } from '#security/auth/auth.ts';
import type { Caller } from '#service/caller.ts';
import {
  type DataReply,
  type DataRequest,
  type DataResult,
  emptyResult,
  type RequestOptions,
  type RestOfResult,
  resultOf,
} from '#service/data-request.ts';
import { flattenReply, optionsOf, requestOf } from '#service/forwarded-request.ts';
import { Charge, type MemoryAccount, noMemoryError } from '#service/memory-account.ts';
import { inSlices } from '#service/time-slices.ts';
import type { ClientCertificateOptions } from './client-certificates.ts';
import { errorResponseFrom, renderErrorBody } from './error-response.ts';
import { blobsMaxOf } from './parse-request.ts';

export interface ForwardedOptions {
  readonly auth: Pick<Auth, 'currentPrincipal'>;
  readonly denied?: ClientCertificateOptions['denied'];
  readonly data: {
    run(caller: Caller, request: DataRequest, options: RequestOptions): Promise<DataReply>;
  };
  readonly memory: MemoryAccount;
  /** `http.limits.bodyBytes`. */
  readonly bodyBytesMax: number;
  readonly holder: Holder;
  /** host:port of this node's peer port. */
  readonly peerAddress: string;
  readonly nowMs: () => number;
}

/** Serves the requests that other nodes, and other API servers of this node, forward. */
export class ForwardedRequests {
  /** The number of calls of `serve` that have not returned. */
  size = 0;
  readonly #options: ForwardedOptions;
  /** Unfinished results. Their requests end by themselves if the forwarding node is lost. */
  readonly #results = new LRUCache<string, RestOfResult>({
    ttl: 2 * resultIdleMs,
    ttlAutopurge: true,
  });
  /** The long requests that are being decoded, and so are not running yet. */
  readonly #decoding = new Set<{ readonly requestId: string; isCancelled: boolean }>();

  constructor(options: ForwardedOptions) {
    this.#options = options;
  }

  /** Serves an encoded ForwardRequest, and returns an encoded ForwardReply. Never rejects. */
  async serve(bytes: Uint8Array): Promise<Uint8Array> {
    const { data, memory, holder, peerAddress: servedBy, nowMs } = this.#options;
    const startedMs = nowMs();
    let requestId = '';
    let charge: Charge | undefined;
    this.size += 1;
    try {
      let message: ForwardRequest;
      // A short request is admitted at once, so that a cancellation right behind it finds it.
      if (bytes.length <= protoPieceBytes) message = atOnce(decodeForwardRequest(bytes));
      else {
        const header = this.#headerOf(bytes);
        charge = new Charge(memory, header);
        message = await this.#decodeLong(bytes, header, charge);
      }
      charge ??= new Charge(memory, message);
      requestId = message.requestId;
      if (!charge.cover(decodedBytesOf(message))) throw noMemoryError();
      const request = requestOf(message);
      const options = optionsOf(message);
      const reply = await (request === undefined
        ? this.#continue(message)
        : data.run(this.#callerOf(message, charge), request, options));
      const {
        json,
        error,
        raftIndex,
        warning,
        condition = '',
        rest,
      } = flattenReply(reply, options);
      if (json.length > payloadBytesMax) {
        rest?.close();
        const applied = message.kind !== 'query' && raftIndex > 0 ? 'yes' : 'no';
        throw new CodedError('result_too_large', tooLargeMessage, { applied });
      }
      let resultId = '';
      if (rest !== undefined) {
        resultId =
          request === undefined ? message.transactionId : newRoutedId(holder, cryptoRandom);
        this.#results.set(resultId, rest);
      } else if (request === undefined) this.#results.delete(message.transactionId);
      const microseconds = Math.round((nowMs() - startedMs) * 1000);
      return encodeForwardReply({
        status: 200,
        json,
        error,
        raftIndex,
        warning,
        resultId,
        condition,
        reason: '',
        servedBy,
        microseconds,
      });
    } catch (error) {
      const { applied = error instanceof CodedError ? 'no' : 'unknown', ...response } =
        errorResponseFrom(error);
      const result = resultOf(renderErrorBody({ ...response, applied }, requestId));
      const { condition = '', reason = '' } = error instanceof CodedError ? error.details : {};
      return encodeForwardReply({
        ...result,
        condition,
        reason,
        servedBy: '',
        resultId: '',
        status: response.status,
        microseconds: 0,
      });
    } finally {
      this.size -= 1;
      charge?.end();
    }
  }

  /** Makes the requests with this ID fail once they are decoded. Returns whether there are any. */
  cancelDecoding(requestId: string): boolean {
    const matches = [...this.#decoding].filter((decoding) => decoding.requestId === requestId);
    for (const decoding of matches) decoding.isCancelled = true;
    return matches.length > 0;
  }

  /**
   * Each user gets memory and turns of its own. Unknown users all share one name, or a peer could
   * get more of both by inventing users.
   */
  #headerOf(bytes: Uint8Array): Pick<ForwardRequest, 'user' | 'requestId'> {
    const { user = '', requestId = '', clientAddress = '' } = decodeForwardHeader(bytes) ?? {};
    const isKnown = this.#options.auth.currentPrincipal(user, '', clientAddress) !== undefined;
    return { user: isKnown ? user : '(unknown)', requestId };
  }

  /** @throws CodedError `queue_full`, `killed` */
  async #decodeLong(
    bytes: Uint8Array,
    { user, requestId }: Pick<ForwardRequest, 'user' | 'requestId'>,
    charge: Charge,
  ): Promise<ForwardRequest> {
    const decoding = { requestId, isCancelled: false };
    this.#decoding.add(decoding);
    try {
      if (!(await charge.admit(bytes.length))) throw noMemoryError();
      const message = await inSlices(user, decodeForwardRequest(bytes, limitsOf(this.#options)));
      if (decoding.isCancelled) throw new CodedError('killed', 'The request was cancelled');
      return message;
    } finally {
      this.#decoding.delete(decoding);
    }
  }

  #callerOf(message: ForwardRequest, charge: Charge): Caller {
    const { auth, denied } = this.#options;
    const { user, tokenId, serial, issuance, requestId, clientAddress: address } = message;
    // The client's node may not have learnt of a denial yet.
    const certificate = serial && issuance && { serial, ...issuance };
    return {
      user,
      tokenId,
      serial,
      issuance,
      address,
      requestId,
      principal: () =>
        certificate && denied?.(certificate, user)
          ? undefined
          : auth.currentPrincipal(user, tokenId, address),
      // The forwarding node records it, together with the credential.
      recordDenial: () => undefined,
      charge,
      isForwarded: true,
    };
  }

  /** Only the forwarding node knows the ID. Each chunk needs the rights of the first request. */
  async #continue({ kind, transactionId }: ForwardRequest): Promise<DataResult> {
    const rest = this.#results.get(transactionId);
    if (rest === undefined)
      throw new CodedError('transaction_ended', 'The rest of the result was lost; start again');
    if (kind === 'result-next') return rest.next();
    rest.close();
    return emptyResult();
  }
}

/** Encoded, a statement can have two bytes. Decoded, it takes as much as one from JSON. */
const decodedBytes = { statement: 48, value: 6, blob: 32 };

const bytesOfValue = (value: unknown): number =>
  value instanceof Uint8Array ? decodedBytes.blob : decodedBytes.value;

const decodedBytesOf = ({ statements }: ForwardRequest): number => {
  let bytes = statements.length * decodedBytes.statement;
  for (const { positional, named } of statements) {
    for (const value of positional) bytes += bytesOfValue(value);
    for (const [, value] of named) bytes += bytesOfValue(value);
  }
  return bytes;
};

/** The shortest named parameter, in JSON. */
const namedBytesMin = 6;

/**
 * A request is charged only after it is decoded, and an empty blob grows from three bytes to over a
 * hundred. So it may have only the parameters that fit the memory, or the body of a client.
 */
const limitsOf = ({ memory, bodyBytesMax }: ForwardedOptions): ListLimits =>
  statementLimitsFor(
    Math.max(memory.valuesMax, bodyBytesMax / namedBytesMin),
    blobsMaxOf(bodyBytesMax, memory.valuesMax),
  );

const tooLargeMessage = `A row, or the result of a write, of more than ${payloadBytesMax} bytes cannot be forwarded; send the request to the leader, or add ?redirect`;
