// The only module in src that reads process.env.

export const processEnvironment = (): Readonly<Record<string, string | undefined>> => process.env;
