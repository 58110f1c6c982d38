// Validates JSON against schemas, and explains a mismatch. Schemas are written with TypeBox, which
// gives each a type, and checked by Ajv. An explanation names the field and what is expected. It
// never quotes a value, which may be a secret.
//
// The `title` of a schema completes the sentence "the field must be ...". Give one where the
// keywords do not explain themselves, as with `pattern`.
//
// Ajv compiles each schema object once, and keeps it forever. So define a schema as a constant.
import { Ajv, type ErrorObject, type Options } from 'ajv';
import type { Static, TSchema } from 'typebox';
import { invariant } from '#base/invariant.ts';
import { checkStrictJson, type Outline } from './strict-json.ts';

export const ajvOptions = {
  // Compiling the meta-schema would take longer than all of our schemas.
  meta: false,
  validateSchema: false,
  // Adds the schema to an error, for `explainMismatch`.
  verbose: true,
  useDefaults: true,
  discriminator: true,
  allowUnionTypes: true,
  // Halves the time to compile, which most schemas take longer than all their uses.
  code: { optimize: false },
} satisfies Options;

const ajv = new Ajv(ajvOptions);
const messageAjv = new Ajv({ ...ajvOptions, removeAdditional: 'all' });

/** Whether `value` matches. Absent fields that have a default are filled in. */
export const matches = <Schema extends TSchema>(
  schema: Schema,
  value: unknown,
): value is Static<Schema> => ajv.validate(schema, value);

/**
 * Parses a message from another program, and drops unknown keys, which a newer version may send.
 * Returns undefined if it is not JSON or does not match.
 */
export const parseMessage = <Schema extends TSchema>(
  schema: Schema,
  text: string,
): Static<Schema> | undefined => {
  try {
    const value: unknown = JSON.parse(text);
    return messageAjv.validate<Static<Schema>>(schema, value) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
};

/** The contents of a JSON file that matches its schema. */
export interface JsonFile<Value> {
  readonly value: Value;
  /** The line of the value at a path of keys and indexes, or of the nearest value around it. */
  lineOf(...path: readonly (string | number)[]): number;
}

const fileDepthMax = 8;

/**
 * Parses a file. A mismatch throws what `refusal` returns for a reason like `line 2: ...`, which it
 * also gets without the line.
 */
export const parseJsonFile = <Schema extends TSchema>(
  schema: Schema,
  text: string,
  refusal: (reason: string, withoutLine: string) => Error,
): JsonFile<Static<Schema>> => {
  const fault = (line: number, reason: string): Error => refusal(`line ${line}: ${reason}`, reason);
  const syntax = checkStrictJson(text, fileDepthMax);
  if (syntax.kind === 'fault') throw fault(syntax.line, syntax.reason);
  const lineOf = (...path: readonly (string | number)[]): number =>
    path.reduce<Outline>((outer, key) => outer.children?.get(String(key)) ?? outer, syntax.outline)
      .line;
  const value: unknown = JSON.parse(text);
  if (matches(schema, value)) return { value, lineOf };
  const [error] = ajv.errors ?? [];
  invariant(error !== undefined, 'Ajv reports an error for each mismatch');
  throw fault(lineOf(...pathOf(error)), explainMismatch(error));
};

/** The keys and indexes that lead to the wrong, unknown or missing field. */
const pathOf = ({ instancePath, params }: ErrorObject): readonly string[] => {
  const key: unknown = params['additionalProperty'] ?? params['missingProperty'] ?? params['tag'];
  return [...instancePath.split('/').slice(1), ...(typeof key === 'string' ? [key] : [])];
};

/** For example `"tables.read[2]" must be a string`. `error` comes from Ajv with `ajvOptions`. */
export const explainMismatch = (error: ErrorObject): string => {
  const schema = error.parentSchema as Keywords;
  const name = pathOf(error)
    .map((key) => (/^\d+$/.test(key) ? `[${key}]` : `.${key}`))
    .join('')
    .replace(/^(?:\[\d+\])?\./, '');
  const field = name === '' ? 'the document' : JSON.stringify(name);
  switch (error.keyword) {
    case 'required':
    case 'dependencies':
      return `${field} is missing`;
    case 'additionalProperties':
      return `unknown key ${field}; there are ${Object.keys(schema.properties ?? {}).join(', ')}`;
    case 'discriminator': {
      const tags = schema.oneOf?.flatMap(({ properties }) => valuesOf(properties?.['type'] ?? {}));
      return `${field} must be ${describeSchema({ enum: tags ?? [] })}`;
    }
    default:
      return `${field} must be ${describeSchema(schema)}`;
  }
};

/** The keywords of JSON Schema that explanations use. */
export interface Keywords {
  readonly title?: string;
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly properties?: Readonly<Record<string, Keywords>>;
  readonly oneOf?: readonly Keywords[];
}

const valuesOf = (schema: Keywords): readonly unknown[] =>
  schema.enum ?? ('const' in schema ? [schema.const] : []);

/** The values that a schema accepts, for example `an integer from 1 to 64`. */
export const describeSchema = (schema: Keywords): string => {
  if (schema.title !== undefined) return schema.title;
  const values = valuesOf(schema);
  if (values.length > 0) return `${values.length > 1 ? 'one of ' : ''}${values.join(', ')}`;
  const { type = [], minimum, maximum } = schema;
  if (type === 'boolean') return 'true or false';
  if (type === 'string')
    return `a string${sizes(schema.minLength, schema.maxLength, 'characters')}`;
  const noun = [type].flat().map((name) => {
    if (name === 'array') return `an array${sizes(schema.minItems, schema.maxItems, 'items')}`;
    return name === 'null' ? name : withArticle(name);
  });
  const range = minimum === undefined ? '' : ` from ${minimum}`;
  return `${noun.join(' or ')}${range}${maximum === undefined ? '' : ` to ${maximum}`}`;
};

const withArticle = (noun: string): string => `${/^[aeiou]/.test(noun) ? 'an' : 'a'} ${noun}`;

const sizes = (min: number | undefined, max: number | undefined, unit: string): string => {
  if (max === undefined) return min === undefined ? '' : ` of ${min} or more ${unit}`;
  return ` of ${min === undefined ? 'at most' : `${min} to`} ${max} ${unit}`;
};
