// The shapes of messages from child processes, which may have been hijacked. A shape is a schema
// whose type must equal that of the message: a field or variant that it lacks does not compile.
import { Ajv, _ as code, type ValidateFunction } from 'ajv';
import * as Type from 'typebox';
import { type ErrorCode, errorDescriptions } from '#base/errors.ts';

/** A type without `readonly` and brands. The tuples keep `undefined` for optional fields. */
export type Plain<Value> = Value extends Uint8Array
  ? Uint8Array
  : Value extends number
    ? number
    : Value extends string
      ? Value extends object
        ? string
        : Value
      : Value extends readonly (infer Item)[]
        ? Plain<Item>[]
        : Value extends object
          ? { -readonly [Key in keyof Value]-?: [Plain<Value[Key]>] }
          : Value;

/** The type of the messages that match a schema. */
export type Message<Schema extends Type.TSchema> = DeepReadonly<Type.Static<Schema>>;

type DeepReadonly<Value> = Value extends Uint8Array | string | number
  ? Value
  : { readonly [Key in keyof Value]: DeepReadonly<Value[Key]> };

/** Checks values of one type. */
export interface Shape<in out Value> {
  /** The rule that the value breaks, if any. It contains nothing of the value. */
  readonly faultOf: (value: unknown) => string | undefined;
  /** The same for a value that is about to be sent, from which no field is removed. */
  readonly faultOfOwn: (value: unknown) => string | undefined;
  /** Never set. It ties the shape to its type. */
  readonly type?: (value: Value) => Value;
}

const ajv = new Ajv({
  meta: false,
  validateSchema: false,
  messages: false,
  discriminator: true,
  removeAdditional: true,
  // A metric may be infinite. Other numbers have bounds.
  strictNumbers: false,
  // Halves the time to compile, which is spent on a first message.
  code: { optimize: false },
}).addKeyword({
  keyword: 'bytes',
  schemaType: 'boolean',
  code: (context) =>
    context.fail(code`ArrayBuffer.isView(${context.data}) !== ${context.schemaCode}`),
});

const checkOf = (schemaOf: () => object): Shape<never>['faultOf'] => {
  let validate: ValidateFunction | undefined;
  return (value) => {
    validate ??= ajv.compile(schemaOf());
    return validate(value) ? undefined : (validate.errors?.[0]?.schemaPath ?? '#');
  };
};

const withOtherFieldsKept = (schema: object): object =>
  JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === 'additionalProperties' && value === false ? undefined : value,
  );

/** The shape of the values that match a schema. It is compiled when it is first used. */
export const shapeOf = <Schema extends Type.TSchema>(
  schema: Schema,
): Shape<Plain<Type.Static<Schema>>> => ({
  faultOf: checkOf(() => schema),
  faultOfOwn: checkOf(() => withOtherFieldsKept(schema)),
});

/** For a `void` result or an absent argument, which the receiver never looks at. */
export const ignored: Shape<undefined> = { faultOf: () => undefined, faultOfOwn: () => undefined };

/** A byte array. */
export const bytes = Type.Unsafe<Uint8Array>({ bytes: true });

/**
 * An object, from which any other fields are removed. A byte array is an object too, and listing
 * its keys would take fifty times its size.
 */
export const fields = <Properties extends Type.TProperties>(
  properties: Properties,
): Type.TObject<Properties> =>
  Type.Object(properties, { bytes: false, additionalProperties: false });

/** An object with any keys. */
export const dictionary = <Schema extends Type.TSchema>(
  values: Schema,
): Type.TUnsafe<Record<string, Type.Static<Schema>>> =>
  Type.Unsafe({ type: 'object', bytes: false, additionalProperties: values });

/** Objects that differ in their `kind`. */
export const kinds = <Variants extends Type.TObject[]>(
  variants: [...Variants],
): Type.TUnsafe<Type.Static<Type.TUnion<Variants>>> =>
  Type.Unsafe({ type: 'object', discriminator: { propertyName: 'kind' }, oneOf: variants });

/** A value that may be `undefined`, which is sent as no value. */
export const orUndefined = <Value>(shape: Shape<Value>): Shape<Value | undefined> => ({
  faultOf: (value) => (value === undefined ? undefined : shape.faultOf(value)),
  faultOfOwn: (value) => (value === undefined ? undefined : shape.faultOfOwn(value)),
});

export const text = Type.String();
export const texts = Type.Array(text);
export const flag = Type.Boolean();

/** A finite number from 0, such as a duration. */
export const amount = Type.Number({ minimum: 0, maximum: Number.MAX_VALUE });

export const errorCode = Type.Unsafe<ErrorCode>({ enum: Object.keys(errorDescriptions) });

/** A field that may be absent or `undefined`, which is sent as absent. */
export const maybe = <Schema extends Type.TSchema>(schema: Schema) =>
  Type.Optional(Type.Unsafe<Type.Static<Schema> | undefined>(schema));
