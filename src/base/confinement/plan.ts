// What a parent tells the launcher and a confined child, through their environment.
import type { Grants } from './restrict.ts';

/** What works on this machine. */
export interface Support {
  /** Landlock's ABI version, or 0. */
  readonly landlock: number;
  readonly seccomp: boolean;
  /** Whether capabilities can be dropped. */
  readonly capabilities: boolean;
  /** The shared libraries of Node.js and of the operator's extensions. */
  readonly libraries: readonly string[];
  /** Why something does not work. */
  readonly problems: readonly string[];
}

/** How the launcher confines one process. */
export interface Plan extends Pick<Support, 'landlock' | 'seccomp' | 'capabilities'> {
  readonly grants: Grants;
  readonly isServer: boolean;
  /** The descriptors above 2 that the program inherits. */
  readonly descriptors: readonly number[];
  /** Variables for the program that the launcher must not have itself. */
  readonly environment: Readonly<Record<string, string>>;
}

export const planVariable = 'STOCKADE_LAUNCH_PLAN';
/** The `Support` that the parent has found, if confinement is on. */
export const supportVariable = 'STOCKADE_INHERITED_CONFINEMENT';
export const confinedVariable = 'STOCKADE_IS_CONFINED';

/** In the launcher: its plan, and the environment of the program. */
export const processPlan = (): { readonly plan: Plan; readonly environment: NodeJS.ProcessEnv } => {
  const { [planVariable]: text = '', ...inherited } = process.env;
  const plan: Plan = JSON.parse(text);
  return { plan, environment: { ...inherited, ...plan.environment, [confinedVariable]: '1' } };
};

/** Whether the launcher started this process, or its parent. */
export const isConfined = (): boolean => process.env[confinedVariable] !== undefined;

/** What the parent has passed in `supportVariable`, if anything. */
export const inheritedSupport = (): Support | undefined => {
  const text = process.env[supportVariable];
  return text === undefined ? undefined : JSON.parse(text);
};

/** Where Node.js writes coverage data. It passes the variable on to every child. */
export const coverageDirectory = (): string | undefined => process.env['NODE_V8_COVERAGE'];
