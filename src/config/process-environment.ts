// The only module in src that reads the operator's environment variables.

export const processEnvironment = (): Readonly<Record<string, string | undefined>> => process.env;

/** NODE_EXTRA_CA_CERTS, if it is set, for a child process that connects to other services. */
export const extraCaEnvironment = (): Readonly<Record<string, string>> => {
  const { NODE_EXTRA_CA_CERTS } = process.env;
  return NODE_EXTRA_CA_CERTS === undefined ? {} : { NODE_EXTRA_CA_CERTS };
};

/** HTTPS_PROXY and NO_PROXY, in either case, for a node that reaches its backup store by proxy. */
export const proxyEnvironment = (): Readonly<Record<string, string | undefined>> =>
  Object.fromEntries(
    Object.entries(process.env).filter(([name]) => /^(https|no)_proxy$/i.test(name)),
  );

/** Names the node or cluster for commands that are given none. It is not a setting of a node. */
export const targetVariable = 'STOCKADE_DATA';

/** For a library in this process that has no other way to be configured. */
export const setVariable = (name: string, value: string): void => {
  process.env[name] = value;
};
