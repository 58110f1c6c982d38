// The setting `db.extensions`: a list of mappings in the file, and JSON in a flag or a variable.
import { resolve } from 'node:path';
import * as Type from 'typebox';
import type { Extension } from '#base/io/extension-list.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { foldCase } from '#db/sql/names.ts';
import { configError, Setting } from './setting.ts';

const names = (description: string) =>
  Type.Optional(Type.Array(Type.String({ minLength: 1 }), { description }));

const extension = Type.Object(
  {
    path: Type.String({ minLength: 1, description: 'The shared library.' }),
    sha256: Type.String({ pattern: '^[0-9a-fA-F]{64}$', title: '64 hexadecimal digits' }),
    entryPoint: Type.Optional(
      Type.String({
        minLength: 1,
        description: 'The function that initializes it, if SQLite cannot guess it.',
      }),
    ),
    functions: names('The functions that SQL may call.'),
    modules: names('The virtual table modules that SQL may use.'),
    deterministic: names('Those of both lists that writes may use too.'),
  },
  { additionalProperties: false },
);

const extensions = Type.Array(extension);

const hint = 'See docs/guides/extensions.md.';

const normalize = (list: readonly string[] = []): string[] => list.map(foldCase);

export const extensionList = (description: string): Setting<readonly Extension[]> => {
  return new Setting(
    Type.Array(extension, { description, default: [] }),
    (text, { key, directory }) => {
      const refusal = (reason: string) => configError(`${key}: ${reason}`, hint);
      // The lines are those of the JSON, which the operator may never have seen.
      const file = parseJsonFile(extensions, text || '[]', (_, withoutLine) =>
        refusal(withoutLine),
      );
      return file.value.map((item) => {
        const [functions, modules] = [normalize(item.functions), normalize(item.modules)];
        const deterministic = normalize(item.deterministic);
        const unlisted = deterministic.find((name) => ![...functions, ...modules].includes(name));
        if (unlisted !== undefined) {
          throw refusal(
            `${unlisted} is listed as deterministic, but not as a function or a module`,
          );
        }
        const path = resolve(directory, item.path);
        return {
          path,
          sha256: item.sha256.toLowerCase(),
          entryPoint: item.entryPoint,
          functions,
          modules,
          deterministic,
        };
      });
    },
  );
};
