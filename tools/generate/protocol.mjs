// Writes src/protocol/generated from the .proto files of src/protocol: for each, its descriptor and
// the types of its messages. The result is checked in; a test fails when it is stale.
//
// Given a directory as its argument, it writes there instead, for the test to compare.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import protobuf from 'protobufjs';
import { root } from '../launcher/find-node.mjs';

const source = join(root, 'src', 'protocol');
const output = resolve(process.argv[2] ?? join(source, 'generated'));

/**
 * The scalars that src/protocol/protobuf.ts can check, and their types there.
 *
 * @type {Record<string, string>}
 */
const scalarTypes = {
  bool: 'boolean',
  uint32: 'number',
  uint64: 'number',
  sint64: 'bigint',
  double: 'number',
  string: 'string',
  bytes: 'Uint8Array',
};

/** @param {protobuf.Field} field */
const typeOf = ({ type, resolvedType }) => {
  if (resolvedType instanceof protobuf.Type) return resolvedType.name;
  if (resolvedType instanceof protobuf.Enum) return 'number';
  if (type in scalarTypes) return scalarTypes[type];
  throw new Error(`src/protocol/protobuf.ts does not support fields of type ${type}`);
};

/**
 * As `toObject` returns the field, with defaults.
 *
 * @param {protobuf.Field} field
 */
const declareField = (field) => {
  const { name, repeated, partOf, resolvedType } = field;
  if (repeated) return `${name}: ${typeOf(field)}[]`;
  if (partOf) return `${name}?: ${typeOf(field)}`;
  return `${name}: ${typeOf(field)}${resolvedType instanceof protobuf.Type ? ' | null' : ''}`;
};

/**
 * @param {protobuf.ReflectionObject} object
 * @returns {protobuf.Type[]}
 */
const messagesIn = (object) => {
  if (object instanceof protobuf.Type) return [object];
  return object instanceof protobuf.Namespace ? object.nestedArray.flatMap(messagesIn) : [];
};

/**
 * `Statements.Kind` becomes `Statements_Kind`, and its `KIND_NULL` becomes `NULL`.
 *
 * @param {protobuf.Type} message
 */
const enumsIn = (message) =>
  message.nestedArray.map((nested) => {
    if (!(nested instanceof protobuf.Enum)) throw new Error(`${nested.name} must not be nested`);
    const { name, values } = nested;
    const prefix = `${name.toUpperCase()}_`;
    const members = Object.entries(values).map(([key, value]) => [key.replace(prefix, ''), value]);
    return { name: `${message.name}_${name}`, json: JSON.stringify(Object.fromEntries(members)) };
  });

/** @param {string} file */
const generate = (file) => {
  const path = join(source, file);
  const loaded = protobuf.loadSync(path).resolveAll();
  const header = `// Generated from ${file} by \`npm run generate\`. Do not edit.`;
  const code = [header, `const descriptor = ${JSON.stringify(loaded, null, 1)};`];
  const types = [header, "import type { Schema } from '../protobuf.ts';"];
  for (const message of messagesIn(loaded)) {
    const { name, fullName, fieldsArray } = message;
    const fields = fieldsArray.map((field) => `  ${declareField(field)};\n`).join('');
    types.push(`export interface ${name} {\n${fields}}`);
    if (message.filename !== path) continue;
    code.push(`export const ${name}Schema = { descriptor, name: '${fullName}' };`);
    types.push(`export declare const ${name}Schema: Schema<${name}>;`);
    for (const nested of enumsIn(message)) {
      code.push(`export const ${nested.name} = ${nested.json};`);
      types.push(`export declare const ${nested.name}: ${nested.json};`);
    }
  }
  const target = join(output, `${basename(file, '.proto')}_pb`);
  writeFileSync(`${target}.js`, `${code.join('\n')}\n`);
  writeFileSync(`${target}.d.ts`, `${types.join('\n\n')}\n`);
};

const files = readdirSync(source).filter((name) => name.endsWith('.proto'));
// Remove the output of deleted .proto files, but never empty a directory given as an argument.
if (process.argv[2] === undefined) rmSync(output, { recursive: true, force: true });
mkdirSync(output, { recursive: true });
for (const file of files) generate(file);
process.stderr.write(`generate: ${files.length} .proto files to ${output}\n`);
