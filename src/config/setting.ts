// The type of one row in the table of settings (settings.ts), and the error for an invalid value.
import { CodedError } from '#errors.ts';

/** How a value is parsed. Paths are relative to the directory of the configuration file. */
export type SettingKind = 'text' | 'path' | 'address' | 'integer' | 'flag' | 'choice' | 'duration';

/** One setting. `defaultValue` is its default; without one the setting is required. */
export interface Setting {
  readonly key: string;
  readonly kind: SettingKind;
  readonly defaultValue: string | undefined;
  readonly description: string;
  /** Inclusive bounds of an integer, or of a duration in milliseconds. */
  readonly min?: number;
  readonly max?: number;
  readonly choices?: readonly string[];
}

export const configError = (message: string, hint: string): CodedError =>
  new CodedError('config_invalid', message, { hint });
