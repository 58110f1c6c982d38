// What a voter tells the other voters about its configuration. It holds no secret and no path.
import * as Type from 'typebox';
import { count } from '#base/json/shapes.ts';

export const profileTextLengthMax = 100;

/** It appears in alarms and on terminals. */
const text = Type.String({ maxLength: profileTextLengthMax, pattern: '^[\\x20-\\x7e]*$' });

/** The voter that is expected to renew the certificates. */
export const appointmentSchema = Type.Object({
  /** Grows with each change, so that a voter that was down cannot bring back an old one. */
  revision: count({ maximum: 2 ** 32 }),
  /** Absent if certificates are renewed by hand or externally. */
  renewer: Type.Optional(Type.Object({ name: text, storeId: text })),
});

export type Appointment = Type.Static<typeof appointmentSchema>;

export const profileSchema = Type.Object({
  /** `value` is compared, and `text` is shown: `1h` and `60m` have the same value. */
  settings: Type.Array(Type.Object({ key: text, value: text, text }), { maxItems: 1000 }),
  /** `automatic`: it has the CA keys in `ca.directory`. `manual`: it has `ca.manual`. */
  renewal: Type.Enum(['automatic', 'manual', 'none']),
  appointment: appointmentSchema,
});

export type Profile = Type.Static<typeof profileSchema>;

/** One voter, as another knows it. */
export interface KnownVoter {
  readonly name: string;
  readonly storeId: string;
  /** `untold`: it is connected, but has not sent its profile yet. */
  readonly state: 'current' | 'untold' | 'down';
  /** The last one that it sent. Unless `current`, it may have another by now. */
  readonly profile: Profile | undefined;
}
