// Notices when the voter that renews the certificates is gone. A cluster that has lost it looks
// like one that renews by hand, so each voter remembers it in a file, and tells new voters.
import { join } from 'node:path';
import type { FileReader } from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { parseMessage } from '#base/json/schema.ts';
import {
  type Appointment,
  appointmentSchema,
  type KnownVoter,
  type Profile,
} from '#cluster/peers/profile-message.ts';
import type { NodeConfig } from '#config/config.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';

const fileName = 'renewer.json';
const absenceMsMax = 3_600_000;

const advice =
  'Copy authority/ to a voter and set ca.directory there, or set ca.manual to renew by hand. See docs/guides/certificates.md.';

/** This node's part in renewal. An operator may take the CA keys offline at any time. */
export const ownRenewal = ({ ca }: NodeConfig, files: FileReader): Profile['renewal'] => {
  if (ca.directory !== undefined && hasAuthority(ca.directory, files)) return 'automatic';
  return ca.manual ? 'manual' : 'none';
};

/** The file that tells a directory with CA keys from an empty one. */
export const authorityFileIn = (directory: string): string => join(directory, 'authority.json');

const hasAuthority = (directory: string, files: FileReader): boolean => {
  try {
    return files.status(authorityFileIn(directory)) !== undefined;
  } catch {
    // A copy that belongs to another user renews nothing.
    return false;
  }
};

/** The voters that are known to have this part in renewal now. */
export const votersWith = (
  renewal: Profile['renewal'],
  voters: readonly KnownVoter[],
): readonly KnownVoter[] =>
  voters.filter(({ state, profile }) => state === 'current' && profile?.renewal === renewal);

export class RenewerWatch {
  appointment: Appointment;
  readonly #path: string;
  readonly #effects: FileEffects;
  #saved: Appointment;
  /** The monotonic time since which no voter has been able to renew. */
  #absentSinceMs: number | undefined;

  constructor(dataDirectory: string, effects: FileEffects) {
    this.#path = join(dataDirectory, fileName);
    this.#effects = effects;
    this.appointment = this.#read() ?? { revision: 0 };
    this.#saved = this.appointment;
  }

  /** Takes note of the voters, and returns the text of the alarm if one is due. */
  update(voters: readonly KnownVoter[], nowMs: number): string | undefined {
    this.appointment = nextAppointment(this.appointment, voters);
    const { renewer } = this.appointment;
    const isCovered =
      votersWith('automatic', voters).length + votersWith('manual', voters).length > 0;
    if (renewer === undefined || isCovered) {
      this.#absentSinceMs = undefined;
      return undefined;
    }
    this.#absentSinceMs ??= nowMs;
    // A voter that has just connected may have taken over.
    if (voters.some(({ state }) => state === 'untold')) return undefined;
    if (!voters.some(({ storeId }) => storeId === renewer.storeId)) {
      return `no voter renews certificates since ${renewer.name} was removed. ${advice}`;
    }
    if (nowMs - this.#absentSinceMs < absenceMsMax) return undefined;
    return `${renewer.name} renews the certificates, and has been unreachable for over an hour. Start it if you can. ${advice}`;
  }

  /** Writes the appointment if it has changed. @throws the error of the file system */
  save(): void {
    if (this.appointment === this.#saved) return;
    const content = `${JSON.stringify(this.appointment)}\n`;
    writeFileAtomically({ path: this.#path, content }, this.#effects);
    this.#saved = this.appointment;
  }

  #read(): Appointment | undefined {
    try {
      return parseMessage(appointmentSchema, readPrivateText(this.#path, this.#effects.files));
    } catch {
      // The other voters know it too, so a missing or damaged file must not prevent a start.
      return undefined;
    }
  }
}

/** The newest appointment that any voter knows, or its successor if it no longer holds. */
const nextAppointment = (own: Appointment, voters: readonly KnownVoter[]): Appointment => {
  let newest = own;
  for (const { profile } of voters) {
    if (profile && profile.appointment.revision > newest.revision) newest = profile.appointment;
  }
  const appointed = voters.find(({ storeId }) => storeId === newest.renewer?.storeId);
  // It runs without the keys, so the operator has taken them offline or moved them.
  const hasResigned = appointed?.state === 'current' && appointed.profile?.renewal !== 'automatic';
  if (appointed !== undefined && !hasResigned) return newest;

  const revision = newest.revision + 1;
  const [successor] = votersWith('automatic', voters);
  if (successor !== undefined) {
    return { revision, renewer: { name: successor.name, storeId: successor.storeId } };
  }
  const isByHand = hasResigned || votersWith('manual', voters).length > 0;
  return isByHand && newest.renewer !== undefined ? { revision } : newest;
};
