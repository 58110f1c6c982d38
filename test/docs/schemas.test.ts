// The published schemas in config/ are current, and the examples beside them match.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { Ajv } from 'ajv';
import { parseYaml } from '#base/io/yaml-text.ts';
import { sizePattern } from '#base/text/size.ts';
import { isSize, type Section, Setting } from '#config/setting.ts';
import { sections } from '#config/settings.ts';
import { authFileSchema } from '#security/auth/auth-file-schema.ts';

const fileIn = (name: string): URL => new URL(`../../config/${name}`, import.meta.url);
const read = (name: string): string => readFileSync(fileIn(name), 'utf8');

/** Nothing is required, because a flag or a variable may give any setting. */
const schemaOf = (node: Section[string], key = ''): object =>
  node instanceof Setting
    ? {
        ...node.schema,
        ...(isSize(key) && { type: ['integer', 'string'], pattern: sizePattern.source }),
      }
    : {
        type: 'object',
        additionalProperties: false,
        properties: Object.fromEntries(
          Object.entries(node).map(([name, inner]) => [name, schemaOf(inner, name)]),
        ),
      };

const published = {
  'node.schema.json': { title: 'The configuration of a Stockade node', ...schemaOf(sections) },
  'auth.schema.json': { title: 'The auth file of Stockade', ...(authFileSchema as object) },
};

for (const [name, schema] of Object.entries(published)) {
  test(`config/${name} is up to date (STOCKADE_UPDATE=1 writes it)`, () => {
    const document = { $schema: 'http://json-schema.org/draft-07/schema#', ...schema };
    const expected = `${JSON.stringify(document, null, 2)}\n`;
    const { STOCKADE_UPDATE: update } = process.env;
    if (update === '1') writeFileSync(fileIn(name), expected);
    assert.equal(read(name), expected);
  });
}

/** Uses only the published file, and refuses keywords that are not standard. */
const errorsIn = (schemaName: string, value: unknown): string => {
  const ajv = new Ajv({ strict: true, allowUnionTypes: true });
  return ajv.validate(JSON.parse(read(schemaName)) as object, value) ? '' : ajv.errorsText();
};

test('config/node.yaml matches the published schema, and mistakes do not', () => {
  const example = read('node.yaml');
  const uncommented = example.replaceAll(/^( *)# ( *[a-z]\w*:)/gm, '$1$2');
  for (const text of [example, uncommented]) {
    assert.equal(errorsIn('node.schema.json', parseYaml(text)), '');
  }
  assert.match(errorsIn('node.schema.json', { db: { readers: 0 } }), /readers must be >= 1/);
  assert.match(errorsIn('node.schema.json', { db: { reader: 1 } }), /additional properties/);
});

test('config/auth.json matches the published schema, and an unknown permission does not', () => {
  assert.equal(errorsIn('auth.schema.json', JSON.parse(read('auth.json'))), '');
  assert.match(
    errorsIn('auth.schema.json', [{ username: 'a', perms: ['root'] }]),
    /allowed values/,
  );
});
