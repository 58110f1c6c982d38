// The kinds of settings. A setting has a JSON Schema for the value that an operator writes, and a
// function that converts this value for the program.
import { resolve } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { parseDurationMs } from '#base/text/duration.ts';
import { type Address, parseAddress } from './own-addresses.ts';

export interface SettingContext {
  /** The dotted key, such as `http.listen`. */
  readonly key: string;
  /** Relative paths start here. */
  readonly directory: string;
}

/** Converts text that matches the schema. @throws CodedError `config_invalid` */
type Convert<Value> = (text: string, context: SettingContext) => Value;

/** A setting without a default is required. */
type SettingSchema = Type.TSchema & {
  readonly type?: string;
  readonly title?: string;
  readonly default?: string | number | boolean;
  readonly description?: string;
};

export class Setting<Value> {
  readonly schema: SettingSchema;
  readonly convert: Convert<Value>;

  constructor(schema: SettingSchema, convert: Convert<Value>) {
    this.schema = schema;
    this.convert = convert;
  }
}

export const configError = (message: string, hint: string): CodedError =>
  new CodedError('config_invalid', message, { hint });

export const invalidValue = (key: string, text: string, expected: string): CodedError =>
  configError(`${key} is ${JSON.stringify(text)}`, `Use ${expected}.`);

/** Inclusive bounds. */
type Range = readonly [min: number, max: number];

export const integer = (
  initial: number,
  [minimum, maximum]: Range,
  description: string,
): Setting<number> =>
  new Setting(Type.Integer({ description, default: initial, minimum, maximum }), Number);

/** Whether the value of this setting may have a unit, as in `2GiB`. */
export const isSize = (key: string): boolean => key.endsWith('Bytes');

export const flag = (initial: boolean, description: string): Setting<boolean> =>
  new Setting(Type.Boolean({ description, default: initial }), (text) => text === 'true');

export const choice = <const Choices extends string[]>(
  initial: Choices[number],
  choices: readonly [...Choices],
  description: string,
): Setting<Choices[number]> =>
  new Setting(Type.Enum(choices, { description, default: initial }), (text) => text);

/** A choice that is undefined if it is `off`, the default. */
export const choiceOrOff = <const Choices extends string[]>(
  choices: readonly [...Choices],
  description: string,
): Setting<Choices[number] | undefined> =>
  new Setting(choice('off', ['off', ...choices], description).schema, (text) =>
    text === 'off' ? undefined : text,
  );

/** Milliseconds, written as `90s` or `24h`. Undefined if it is `off`. */
export const duration = (
  initial: string,
  [minMs, maxMs]: Range,
  description: string,
): Setting<number | undefined> => {
  const title = `off, or ${minMs / 1000}s to ${Math.floor(maxMs / 3_600_000)}h`;
  return new Setting(Type.String({ description, default: initial, title }), (text, { key }) => {
    const ms = parseDurationMs(text);
    if (text === 'off' || (ms !== undefined && ms >= minMs && ms <= maxMs)) return ms;
    throw invalidValue(key, text, `${title}, as in 90s, 30m or 24h`);
  });
};

/** A string that `convert` checks. Undefined if it is empty, the default. */
export const optional = <Value>(
  description: string,
  convert: Convert<Value>,
): Setting<Value | undefined> =>
  new Setting(Type.String({ description, default: '' }), (text, context) =>
    text === '' ? undefined : convert(text, context),
  );

export const text = (description: string): Setting<string | undefined> =>
  optional(description, (value) => value);

/** An absolute path. */
export const path = (description: string): Setting<string | undefined> =>
  optional(description, (value, { directory }) => resolve(directory, value));

export const address = (description: string): Setting<Address | undefined> =>
  optional(description, (value, { key }) => {
    const parsed = parseAddress(value);
    if (parsed === undefined) throw invalidValue(key, value, 'host:port, as in 127.0.0.1:4001');
    return parsed;
  });

/** Makes a string setting refuse the empty value. Without `initial`, the operator must set it. */
export const required = <Value>(
  { schema: { description = '' }, convert }: Setting<Value | undefined>,
  initial?: string,
): Setting<Value> =>
  new Setting(
    Type.String({ description, ...(initial !== undefined && { default: initial }) }),
    (value, context) => {
      const converted = convert(value, context);
      if (converted !== undefined) return converted;
      throw configError(`${context.key} is not set`, `Set ${context.key} in the configuration.`);
    },
  );

/** One kind of item in a list. */
export interface ListItem<Item> {
  /** Completes the sentence "Use ...". */
  readonly expected: string;
  /** Returns undefined for an invalid item. */
  readonly parse: (text: string) => Item | undefined;
}

/** In a file, its items may also be a sequence of YAML. */
export class ListSetting<Item> extends Setting<readonly Item[]> {}

/** A comma-separated list, empty by default. */
export const list = <Item>(
  { expected, parse }: ListItem<Item>,
  description: string,
): Setting<readonly Item[]> =>
  new ListSetting(Type.String({ description, default: '' }), (value, { key }) =>
    (value === '' ? [] : value.split(',').map((item) => item.trim())).map((item) => {
      const parsed = parse(item);
      if (parsed !== undefined) return parsed;
      const message = `${key} contains the invalid value ${JSON.stringify(item)}`;
      throw configError(message, `Use ${expected}.`);
    }),
  );

/** Settings and subsections by name. */
export interface Section {
  readonly [name: string]: Setting<unknown> | Section;
}

/** The converted values of a section. */
export type ValuesOf<Node> =
  Node extends Setting<infer Value>
    ? Value
    : { readonly [Name in keyof Node]: ValuesOf<Node[Name]> };
