// A node refuses to start with settings that are easily left over from debugging or set for a whole
// machine, and that would expose its keys. This prevents accidents; it does not stop an attacker
// who controls the environment.
import { CodedError } from '#base/errors.ts';

type Environment = Readonly<Record<string, string | undefined>>;

/** Options that open a debugger port, write out keys or traffic, or load foreign code. */
const unsafeOption =
  /(?<=^|\s)(?:-r\b|--(?:inspect|tls-keylog|trace-tls|heapsnapshot|require|import|(?:experimental-)?loader)[\w-]*)/;

/** Returns the first unsafe variable, or option in NODE_OPTIONS. */
const findUnsafeSetting = (environment: Environment): string | undefined => {
  const { NODE_OPTIONS = '', NODE_COMPILE_CACHE = '', SSLKEYLOGFILE = '' } = environment;
  if (environment['NODE_TLS_REJECT_UNAUTHORIZED'] === '0') return 'NODE_TLS_REJECT_UNAUTHORIZED';
  if (SSLKEYLOGFILE !== '') return 'SSLKEYLOGFILE';
  if (NODE_COMPILE_CACHE !== '') return 'NODE_COMPILE_CACHE';
  // Node.js removes quotes and escapes, and reads underscores as hyphens.
  const option = unsafeOption.exec(NODE_OPTIONS.replaceAll(/["\\]/g, '').replaceAll('_', '-'));
  return option === null ? undefined : `${option[0]} in NODE_OPTIONS`;
};

/** @throws CodedError `config_invalid` naming the unsafe variable */
export const requireSafeEnvironment = (environment: Environment): void => {
  const setting = findUnsafeSetting(environment);
  if (setting === undefined) return;
  throw new CodedError(
    'config_invalid',
    `the environment has ${setting}, which can weaken a node`,
    {
      hint: 'Start the node without it.',
    },
  );
};
