// The changes of the cluster record that a voter may request from the leader.
import * as Type from 'typebox';
import { count, taggedUnion } from '#base/json/shapes.ts';

/** Far longer than any name, address, key or reason. */
const text = Type.String({ maxLength: 4096 });

export const memberSchema = Type.Object({
  name: text,
  storeId: text,
  keyPin: text,
  peerAddress: text,
  apiUrl: text,
  readReplica: Type.Optional(Type.Boolean()),
});

const member = Type.Omit(memberSchema, ['readReplica']);

const grant = Type.Object({
  name: text,
  publicKey: text,
  expiresMs: count(),
  readReplica: Type.Boolean(),
  usedMs: count(),
  usedFrom: text,
});

const denyTargets = Type.Immutable(
  Type.Array(Type.Object({ name: text, serial: text, issuer: text, keyPin: Type.Optional(text) })),
);

export const clusterChangeSchema = taggedUnion([
  // Opens join grants.
  Type.Object({ type: Type.Literal('grant'), grants: Type.Immutable(Type.Array(grant)) }),
  // Adds a learner and consumes the grant with `publicKey`. `from` is its ip:port.
  Type.Object({ type: Type.Literal('admit'), publicKey: text, member, from: text }),
  // Adds a learner without a token. Idempotent.
  Type.Object({ type: Type.Literal('admit-offline'), member, readReplica: Type.Boolean() }),
  // Removes a member permanently.
  Type.Object({ type: Type.Literal('remove'), name: text }),
  // Makes a read replica or other learner a voter.
  Type.Object({ type: Type.Literal('promote'), name: text }),
  // Each member closes the affected connections when it learns of the commit.
  Type.Object({ type: Type.Literal('deny'), targets: denyTargets, reason: text }),
  Type.Object({ type: Type.Literal('lift'), targets: denyTargets }),
  // Replaces the users with the text of an auth file, unless they no longer have the digest
  // `basedOn`. Until users are replicated, those in force have the digest `fileDigest`, and only
  // the sender knows which of them the text lacks.
  Type.Object({
    type: Type.Literal('users'),
    text: Type.String(),
    basedOn: Type.Optional(text),
    fileDigest: text,
    removedFromFile: Type.Optional(Type.Immutable(Type.Array(text))),
  }),
]);

export type ClusterChange = Type.Static<typeof clusterChangeSchema>;

/** The variant of a change with this `type`. */
export type ChangeOf<Kind extends ClusterChange['type']> = Extract<ClusterChange, { type: Kind }>;
