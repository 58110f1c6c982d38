// A parent's channel to a child that may have been hijacked through SQLite or by a client. Nothing
// that the child sends reaches the parent's code unchecked. The first invalid message closes the
// channel and kills the child, and the parent replaces it as it would after a crash.
//
// Clients must not be able to make an honest child send such a message. See `ownChecksOf` and
// `failOnlyTheCall`, and docs/internals/children.md for every reason for which a child is killed.

import { CodedError } from '#base/errors.ts';
import { InvariantError } from '#base/invariant.ts';
import type { Plain, Shape } from '#base/json/message-shape.ts';
import { resultFrameBytesMax } from '#base/limits.ts';
import { Channel, type ChannelOptions, type MessageChecks } from './channel.ts';
import type { Child } from './child.ts';

type RequestOf<Method> = Method extends (...request: infer Request) => unknown ? Request[0] : never;
type ReplyOf<Method> = Method extends (...request: never) => infer Reply ? Awaited<Reply> : never;
type ShapeOf<Value> = Shape<
  // biome-ignore lint/suspicious/noConfusingVoidType: it matches the result of a method
  [Value] extends [void] ? undefined : Plain<Value>
>;

/**
 * What a child may send. `Service` has the methods of the child, and `Calls` those of the parent.
 * Each needs a shape of exactly its type.
 */
export interface ChildChecks<Service, Calls = Record<never, never>> {
  readonly replies: { readonly [Name in keyof Service]: ShapeOf<ReplyOf<Service[Name]>> };
  /** Whether a reply of the right shape could be the one to its request. */
  readonly fits?: {
    readonly [Name in keyof Service]?: (
      reply: ReplyOf<Service[Name]>,
      request: RequestOf<Service[Name]>,
    ) => boolean;
  };
  readonly calls: { readonly [Name in keyof Calls]: ShapeOf<RequestOf<Calls[Name]>> };
}

export interface ChildChannelOptions
  extends Pick<ChannelOptions, 'onBatchEnd' | 'closedError' | 'onClose'> {
  /** Names the child in errors, such as `the writer`. */
  readonly name: string;
  /** Called before `onClose`, with the error that pending and later calls reject with. */
  readonly onInvalid: (error: CodedError) => void;
}

/**
 * The only way to talk to a child. See `Channel.reject` for checks that need the parent's state.
 */
export const connectChild = <Service, Calls>(
  child: Pick<Child, 'stream' | 'kill'>,
  checks: ChildChecks<Service, Calls>,
  { name, onInvalid, ...options }: ChildChannelOptions,
): Channel =>
  new Channel(child.stream, {
    ...options,
    frameBytesMax: resultFrameBytesMax,
    guard: {
      ...messageChecksOf(checks, 'faultOf'),
      onFault: (fault) => {
        child.kill();
        const error = new CodedError('internal', `${name} sent ${fault}, and was stopped`, {
          hint: 'This is a bug or an attack on that process. Report it with the log of the node.',
        });
        onInvalid(error);
        return error;
      },
    },
  });

/**
 * The option `ownChecks` of a child that passes on what clients or peers have sent. It covers every
 * call and reply in `checks`, so a value that the child forgot to validate fails only its request.
 */
export const ownChecksOf = <Service, Calls>(checks: ChildChecks<Service, Calls>): MessageChecks =>
  messageChecksOf(checks, 'faultOfOwn');

/** A parent's handler throws this for a well-formed call that no honest child makes. */
export class ForbiddenCall extends Error {}

/**
 * The option `errorOf` for calls that carry input of clients or peers. A handler that throws for a
 * well-formed call has a bug, which says nothing about the caller.
 */
export const failOnlyTheCall =
  (channel: Channel, onBug: (error: unknown) => void) =>
  (error: unknown): CodedError => {
    if (error instanceof CodedError) return error;
    if (error instanceof InvariantError) throw error;
    if (error instanceof ForbiddenCall) channel.reject(`a forbidden call (${error.message})`);
    else onBug(error);
    return new CodedError('internal', 'Internal error; see the log of the node', {
      applied: 'unknown',
    });
  };

type Fits = (reply: unknown, request: unknown) => boolean;
type AnyShape = Omit<Shape<never>, 'type'>;

const messageChecksOf = <Service, Calls>(
  checks: ChildChecks<Service, Calls>,
  check: keyof AnyShape,
): MessageChecks => {
  const replies = new Map<string, AnyShape>(Object.entries(checks.replies));
  const calls = new Map<string, AnyShape>(Object.entries(checks.calls));
  const fits = new Map(Object.entries(checks.fits ?? {})) as Map<string, Fits>;
  return {
    faultOfReply: (method, reply, request) => {
      const fault = replies.get(method)?.[check](reply);
      if (fault !== undefined) return `a malformed reply to ${method} (${fault})`;
      const isPossible = replies.has(method) && fits.get(method)?.(reply, request) !== false;
      return isPossible ? undefined : `an impossible reply to ${method}`;
    },
    faultOfCall: (method, request) => {
      const shape = calls.get(method);
      if (shape === undefined) return 'an unknown call';
      const fault = shape[check](request);
      return fault === undefined ? undefined : `a malformed call of ${method} (${fault})`;
    },
  };
};
