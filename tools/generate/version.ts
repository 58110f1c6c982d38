// The files that repeat the version. Its source is package.json.
import { manifest } from '../package/locked-packages.mjs';
import { type GeneratedFile, replaceIn } from './generated-file.ts';

const places: Readonly<Record<string, RegExp>> = {
  'package-lock.json': /(?<="name": "stockadedb",\s+"version": ")[^"]+/g,
  'clients/javascript/package.json': /(?<="version": ")[^"]+/,
  'clients/javascript/src/endpoint.ts': /(?<='stockadedb-client\/)[^']+/,
  'clients/python/pyproject.toml': /(?<=^version = ")[^"]+/m,
  'src/base/version.ts': /(?<=const version = ')[^']+/,
  'config/helm/stockade/Chart.yaml': /(?<=^(?:version|appVersion): ).+/gm,
  'docs/guides/deployment.md': /(?<=stockade-)\d+\.\d+\.\d+/g,
};

export const versionFiles = (): readonly GeneratedFile[] =>
  Object.entries(places).map(([path, pattern]) => replaceIn(path, pattern, manifest.version));
