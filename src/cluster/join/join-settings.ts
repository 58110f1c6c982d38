// The settings that a new voter gets from the voter that admits it, as JSON. They hold no secret.
import * as Type from 'typebox';

/** Names are printed on a terminal, and become comments in node.yaml. */
const names = Type.Array(Type.String({ pattern: '^[A-Za-z0-9.]{1,100}$' }));

const recipients = Type.Optional(Type.Immutable(Type.Array(Type.String())));

/** The keys of a store file that may be copied. */
const storeFile = Type.Union([
  Type.Object({ type: Type.Literal('directory'), path: Type.String(), recipients }),
  Type.Object({
    type: Type.Literal('s3'),
    endpoint: Type.String({ pattern: '^https://' }),
    region: Type.String(),
    bucket: Type.String(),
    prefix: Type.String(),
    pathStyle: Type.Boolean(),
    recipients,
  }),
]);

export const joinSettingsSchema = Type.Object({
  /** The settings to copy, as the operator wrote them. */
  copied: Type.Array(Type.Object({ key: names.items, text: Type.String() })),
  /** The keys of the settings that the admitting voter has, and that are not copied. */
  missing: names,
  store: Type.Optional(
    Type.Object({
      file: storeFile,
      /** The CA certificates of the endpoint, in PEM. */
      ca: Type.Optional(Type.String()),
      /** The keys that are left out of the file, or changed in it. */
      missing: names,
    }),
  ),
});

export type JoinSettings = Type.Static<typeof joinSettingsSchema>;
