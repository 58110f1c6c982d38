// Generates the part of each reference page that follows the marker. Run this file with
// STOCKADE_UPDATE=1 to write the pages.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import type { CommandUnknownOpts } from '@commander-js/extra-typings';
import type { Keywords } from '#base/json/schema.ts';
import * as limits from '#base/limits.ts';
import { families } from '#base/telemetry/families.ts';
import { commands } from '#cli/commands.ts';
import { belongsToCluster } from '#config/scopes.ts';
import type { Setting } from '#config/setting.ts';
import { sections, settings } from '#config/settings.ts';

const marker = '<!-- Generated from here on by test/docs/reference.test.ts. Do not edit. -->\n';

type Row = readonly string[];

const table = (header: Row, rows: readonly Row[]): string =>
  [header, header.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`)
    .join('');

const code = (text: string): string => (text === '' ? '' : `\`${text}\``);

type Units = Readonly<Record<string, number>>;

const byteUnits: Units = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, bytes: 1 };
const timeUnits: Units = { h: 3_600_000, s: 1000, ms: 1 };

/** Uses the largest unit that divides the value. */
const quantity = (value: number, units: Units): string => {
  const [unit, size] = Object.entries(units).find(([, one]) => value % one === 0) ?? ['', 1];
  return `${(value / size).toLocaleString('en-US')} ${unit}`.trim();
};

const unitsOf = (name: string): Units => {
  if (name.includes('Bytes')) return byteUnits;
  return /Ms(?:Max|Min)?$/.test(name) ? timeUnits : {};
};

/** Booleans and free text need no explanation. */
const valuesOf = ({ title, minimum, maximum, enum: choices = [] }: Keywords): string =>
  title ?? (minimum === undefined ? choices.join(', ') : `${minimum}–${maximum}`);

const defaultOf = (key: string, { schema }: Setting<unknown>): string => {
  // No value is equal to leaving it out: writing `true` also lets REPLACE change child rows.
  if (key === 'db.foreignKeys') return 'not set';
  return schema.default === undefined ? 'required' : code(String(schema.default));
};

const settingRow = ([key, setting]: [string, Setting<unknown>]): Row => [
  code(key),
  defaultOf(key, setting),
  setting.schema.description ?? '',
  valuesOf(setting.schema),
  belongsToCluster(key) ? 'cluster' : 'node',
];

const settingsSection = (name: string): string => {
  const rows = [...settings].filter(([key]) => key.startsWith(`${name}.`)).map(settingRow);
  return `## ${name}\n\n${table(['Setting', 'Default', 'Description', 'Values', 'Scope'], rows)}`;
};

const commandRows = (command: CommandUnknownOpts, parents = ''): readonly Row[] => {
  const name = `${parents}${command.name()} `;
  if (command.commands.length > 0) return command.commands.flatMap((one) => commandRows(one, name));
  const usage = command.usage().replace(/\[options\] ?/, '');
  return [[code(`${name}${usage}`.trim()), command.description()]];
};

const pages: Readonly<Record<string, string>> = {
  configuration: Object.keys(sections).map(settingsSection).join('\n'),
  limits: table(
    ['Constant', 'Value'],
    Object.entries(limits).map(([name, value]) => [code(name), quantity(value, unitsOf(name))]),
  ),
  metrics: table(
    ['Metric', 'Type', 'Description'],
    Object.entries(families).map(([name, { type, help }]) => [code(name), type, help]),
  ),
  stockade: table(
    ['Command', 'Purpose'],
    commands.flatMap((command) => commandRows(command)),
  ),
};

for (const [name, generated] of Object.entries(pages)) {
  test(`the ${name} reference is up to date (npm run generate writes it)`, () => {
    const file = new URL(`../../docs/reference/${name}.md`, import.meta.url);
    const [introduction = ''] = readFileSync(file, 'utf8').split(marker);
    const expected = `${introduction}${marker}\n${generated}`;
    const { STOCKADE_UPDATE: update } = process.env;
    if (update === '1') writeFileSync(file, expected);
    assert.equal(readFileSync(file, 'utf8'), expected);
  });
}
