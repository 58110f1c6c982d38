// The warning of a restore that has replayed writes with other functions or extensions.

/** `engines` are IDs such as `1.0.0/5d41402a/bc4b2a76`. */
export const describeOtherEngines = (engines: readonly string[]): string =>
  `writes of engine ${engines.join(', ')} were replayed with other functions or extensions, and may have stored other values than their clients were told; to rule that out, restore with that version and its extensions`;
