// Reads a node's configuration for a command: its file, the environment and options.
import { type CommandUnknownOpts, Option } from '@commander-js/extra-typings';
import { type NodeConfig, parseConfig } from '#config/config.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { environmentNameOf, settings } from '#config/settings.ts';
import { readPublicText } from '#data-directory/node-files.ts';
import { systemFiles } from '#io/file-system.ts';

/** Adds an option for each setting, such as `--http.listen`. */
export const addSettingOptions = (command: CommandUnknownOpts): void => {
  for (const [key, { schema }] of settings) {
    const help = `${schema.description} (${environmentNameOf(key)})`;
    command.addOption(new Option(`--${key} <VALUE>`, help).helpGroup('Settings:'));
  }
};

/**
 * @param options the parsed options of a command; those with a dot in their name are settings
 * @throws CodedError `config_invalid`
 */
export const readNodeConfig = (
  path: string,
  options: object = {},
  nodesOnMachine = 1,
): NodeConfig =>
  parseConfig({
    flags: new Map(Object.entries(options).filter(([name]) => name.includes('.'))),
    environment: processEnvironment(),
    file: { path, text: readPublicText(path, systemFiles) },
    nodesOnMachine,
  });
