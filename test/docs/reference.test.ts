// Generates the part of each reference page that follows the marker. Run this file with
// STOCKADE_UPDATE=1 to write the pages.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { commands } from '#cli/commands.ts';
import type { Setting } from '#config/setting.ts';
import { settings } from '#config/settings.ts';
import * as limits from '#limits.ts';
import { families } from '#telemetry/families.ts';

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

const rangeOf = ({ kind, min, max, choices = [] }: Setting): string => {
  if (min === undefined || max === undefined) return choices.join(', ');
  if (kind === 'duration') return `${quantity(min, timeUnits)} to ${quantity(max, timeUnits)}`;
  return `${min}–${max}`;
};

const settingRow = (setting: Setting): Row => [
  code(setting.key),
  setting.defaultValue === undefined ? 'required' : code(setting.defaultValue),
  setting.description,
  rangeOf(setting),
];

const sectionOf = ({ key }: Setting): string => key.slice(0, key.indexOf('.'));

const settingsSection = (name: string): string => {
  const rows = settings.filter((setting) => sectionOf(setting) === name).map(settingRow);
  return `## ${name}\n\n${table(['Setting', 'Default', 'Description', 'Values'], rows)}`;
};

const pages: Readonly<Record<string, string>> = {
  configuration: [...new Set(settings.map(sectionOf))].map(settingsSection).join('\n'),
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
    commands.map(({ usage, summary }) => [code(usage.replace(/^stockade /, '')), summary]),
  ),
};

for (const [name, generated] of Object.entries(pages)) {
  test(`the ${name} reference is up to date (STOCKADE_UPDATE=1 writes it)`, () => {
    const file = new URL(`../../docs/reference/${name}.md`, import.meta.url);
    const [introduction = ''] = readFileSync(file, 'utf8').split(marker);
    const expected = `${introduction}${marker}\n${generated}`;
    const { STOCKADE_UPDATE: update } = process.env;
    if (update === '1') writeFileSync(file, expected);
    assert.equal(readFileSync(file, 'utf8'), expected);
  });
}
