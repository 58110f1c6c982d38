// The program version. A test checks that it matches package.json.

/** Semantic version, as in package.json. */
export const version = '0.1.0';
