// A node refuses to start with environment variables that can inject code, change TLS trust, log
// session keys or open a debugger port.
import { CodedError } from '#errors.ts';
import { codeCacheEnvironment } from '#io/code-cache.ts';

const weakening = [
  'NODE_OPTIONS',
  'NODE_COMPILE_CACHE',
  'NODE_EXTRA_CA_CERTS',
  'NODE_TLS_REJECT_UNAUTHORIZED',
  'SSLKEYLOGFILE',
];

/** The values that `stockade up` sets itself. */
const allowed: Readonly<Record<string, string>> = codeCacheEnvironment;

/** @throws CodedError `config_invalid` naming the unsafe variable */
export const refuseWeakening = (
  environment: Readonly<Record<string, string | undefined>>,
): void => {
  const found = weakening.find(
    (name) => environment[name] !== undefined && environment[name] !== allowed[name],
  );
  if (found === undefined) return;
  throw new CodedError('config_invalid', `the environment has ${found}, which can weaken a node`, {
    hint: `Start it without: env -u ${found} stockade run ...`,
  });
};
