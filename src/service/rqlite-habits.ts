// What `compat.rqlite` changes in how a data request runs. Each API server applies its own setting,
// so that of the leader also covers what a follower of an earlier release forwards.

import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { RequestOptions } from './data-request.ts';

/** Where "text" is a string in loaded SQL. Dumps need that, whatever the settings say. */
export const quotedStringsInLoads = (
  setting: DoubleQuotedStrings,
  rqliteHabits = false,
): DoubleQuotedStrings =>
  setting === true || (rqliteHabits && setting !== false) ? true : 'in-dumps';

/**
 * Leaves the requests of libSQL's protocol, and so those of the shell, as they are.
 *
 * @param setting `compat.doubleQuotedStrings`, which wins if the operator has set it
 */
export const withRqliteHabits = (
  options: RequestOptions,
  setting: DoubleQuotedStrings,
): RequestOptions =>
  options.isStream === true
    ? options
    : {
        ...options,
        render: options.render | renderBits.times,
        doubleQuotedStrings: options.doubleQuotedStrings ?? setting !== false,
        rqliteHabits: true,
      };
