// The only module in src that reads the operator's environment variables.

export const processEnvironment = (): Readonly<Record<string, string | undefined>> => process.env;

/** NODE_EXTRA_CA_CERTS, if it is set, for a child process that connects to other services. */
export const extraCaEnvironment = (): Readonly<Record<string, string>> => {
  const { NODE_EXTRA_CA_CERTS } = process.env;
  return NODE_EXTRA_CA_CERTS === undefined ? {} : { NODE_EXTRA_CA_CERTS };
};
