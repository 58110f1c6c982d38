// The simulated workload: read/write registers and append-only lists. Each command carries a client
// ID and a sequence number, which make it unique.
import type { Entry } from '#raft/types.ts';
import type { Model, Operation } from './linearizability.ts';

/** An operation on one object. */
export interface Input {
  readonly kind: 'write' | 'append' | 'read';
  readonly value: string;
}

/** A command in the log. */
export interface Command {
  readonly id: string;
  readonly key: string;
  readonly input: Input;
}

const prefix = 'raft workload ';
const decoded = new WeakMap<Entry, Command | undefined>();

/** The data of an entry. */
export const encodeCommand = (command: Command): Uint8Array =>
  Buffer.from(prefix + JSON.stringify(command));

/** The command of an entry; undefined for other kinds of entries and for other workloads. */
export const commandOf = (entry: Entry): Command | undefined => {
  if (entry.kind === 'command' && !decoded.has(entry)) {
    const text = Buffer.from(entry.data).toString();
    decoded.set(entry, text.startsWith(prefix) ? JSON.parse(text.slice(prefix.length)) : undefined);
  }
  return decoded.get(entry);
};

/** A value after a command. */
const applyInput = (value: string, input: Input): string => {
  if (input.kind === 'write') return input.value;
  return input.kind === 'append' ? `${value},${input.value}` : value;
};

/** The replicated state: values by key. */
export const applyCommand = (values: Map<string, string>, entry: Entry): void => {
  const command = commandOf(entry);
  if (command === undefined) return;
  values.set(command.key, applyInput(values.get(command.key) ?? '', command.input));
};

/**
 * The sequential model of one key.
 *
 * Lists only grow, so each state must be consistent with the longest value read. Checking this
 * prunes orderings of appends that a later read rules out.
 */
export const modelFor = (
  history: readonly Operation<Input, string>[],
): Model<string, Input, string> => {
  const reads = history.map(({ returned }) => returned?.output ?? '');
  const longest = reads.reduce((a, b) => (b.length > a.length ? b : a), '');
  return {
    initial: '',
    step: (state, input, output) => {
      if (input.kind === 'read' && output !== undefined && output !== state) return undefined;
      const next = applyInput(state, input);
      const isPossible =
        input.kind !== 'append' || longest.startsWith(next) || next.startsWith(longest);
      return isPossible ? next : undefined;
    },
  };
};
