// Whether this process confines its children, and what the machine offers for that.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { codeCacheEnvironment } from '#base/io/code-cache.ts';
import { operatorExtensions } from '#base/io/extension-list.ts';
import { isLinuxWithProc } from '#base/io/platform.ts';
import {
  confinedVariable,
  inheritedSupport,
  isConfined,
  type Support,
  supportVariable,
} from './plan.ts';

const probeProgram = fileURLToPath(new URL('./probe-main.ts', import.meta.url));
const probeTimeoutMs = 120_000;

const inherited = inheritedSupport();
let isOff = inherited === undefined;
/** By the paths of the extensions. */
const probed = new Map<string, Support>();

/** Applies to future children and their children. The `stockade` program turns it on first. */
export const useConfinement = (isOn: boolean): void => {
  isOff = !isOn;
};

const unsupported = (problem: string): Support => ({
  landlock: 0,
  seccomp: false,
  capabilities: false,
  libraries: [],
  problems: [problem],
});

const probe = (extensions: readonly string[]): Support => {
  if (!isLinuxWithProc()) return unsupported('this system is not Linux, or has no /proc');
  const { stdout, error, signal } = spawnSync(process.execPath, [probeProgram, ...extensions], {
    stdio: ['ignore', 'pipe', 'ignore'],
    env: codeCacheEnvironment(probeProgram),
    encoding: 'utf8',
    timeout: probeTimeoutMs,
  });
  const findings = error === undefined ? stdout.match(/^\{"landlock".*\}$/gm)?.at(-1) : undefined;
  if (findings === undefined) return unsupported(`the probe failed: ${error?.message ?? signal}`);
  const support: Support = JSON.parse(findings);
  if (signal === 'SIGKILL') return support;
  return { ...support, problems: [...support.problems, `the probe was ended by ${signal}`] };
};

/** What the machine offers, or `off`. The first call runs a process and waits for it. */
export const confinementSupport = (): Support | 'off' => {
  if (isOff) return 'off';
  if (inherited !== undefined) return inherited;
  const extensions = operatorExtensions().map(({ path }) => path);
  const key = extensions.join('\0');
  const support = probed.get(key) ?? probe(extensions);
  probed.set(key, support);
  return support;
};

/** Passes the setting and the findings on to a child. */
export const supportEnvironment = (): Readonly<Record<string, string>> => ({
  ...(isOff ? {} : { [supportVariable]: JSON.stringify(confinementSupport()) }),
  // Once an update has replaced the system's file, a confined process and its children cannot read
  // it. These children use no TLS.
  ...(isConfined() ? { OPENSSL_CONF: '/dev/null', [confinedVariable]: '1' } : {}),
});
