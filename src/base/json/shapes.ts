// Building blocks for schemas that TypeBox lacks. This module does not load the validator.
import * as Type from 'typebox';

/** An object without further keys, so that a misspelt key is an error. */
export const closedObject = <Properties extends Type.TProperties>(
  properties: Properties,
  options: Type.TObjectOptions = {},
): Type.TObject<Properties> => Type.Object(properties, { additionalProperties: false, ...options });

/** Also accepts null. Unlike a union, it keeps the errors of `schema`. */
export const nullable = <Schema extends Type.TSchema & { readonly type: string }>(
  schema: Schema,
): Type.TUnsafe<Type.Static<Schema> | null> =>
  Type.Unsafe({ ...schema, type: [schema.type, 'null'] });

/** Objects that differ in their `type` key. Errors are those of the variant that it names. */
export const taggedUnion = <Variants extends Type.TObject[]>(
  variants: [...Variants],
): Type.TUnsafe<Type.Static<Type.TUnion<Variants>>> =>
  Type.Unsafe({
    type: 'object',
    discriminator: { propertyName: 'type' },
    oneOf: variants,
  });

/** A non-negative integer that a number holds exactly. */
export const count = (options: Type.TNumberOptions = {}): Type.TInteger =>
  Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER, ...options });

/** A string of exactly that many lowercase hexadecimal digits. */
export const hexDigits = (digits: number, options: Type.TStringOptions = {}): Type.TString =>
  Type.String({
    pattern: `^[0-9a-f]{${digits}}$`,
    title: `${digits} hexadecimal digits`,
    ...options,
  });
