// The program version, and the check of stored formats (docs/guides/upgrading.md#compatibility).
import { CodedError } from './errors.ts';

/** Semantic version. `npm run generate` copies it from package.json. */
export const version = '2.1.0';

/**
 * Versions of the data directory as a whole. A cluster uses the oldest until all members support
 * the newest, which keeps members and users outside the database.
 */
export const [oldestDataFormat, dataFormat] = [2, 3];

/**
 * Call this before parsing anything else of `subject`, so that newer data is not taken for damage.
 *
 * @throws CodedError `format_too_new`
 */
export const refuseNewerFormat = (subject: string, found: unknown, supported: number): void => {
  if (typeof found !== 'number' || found <= supported) return;
  throw new CodedError(
    'format_too_new',
    `${subject} has format version ${found}, but Stockade ${version} supports only version ${supported}`,
    { hint: 'Use the release of Stockade that wrote it, or a later one.' },
  );
};
