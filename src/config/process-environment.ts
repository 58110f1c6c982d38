// The environment of this process, for whoever may read it: the only file in src that reads
// process.env.

/** As it is now. */
export const processEnvironment = (): Readonly<Record<string, string | undefined>> => process.env;
