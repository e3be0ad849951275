/** `ostraka settings`: shows and changes the settings of a pool. */
import type { Command } from 'commander';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { changeDefinition, readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import {
  defaultSettings,
  effectiveSettings,
  settingKey,
  settingKeys,
  settingsByName,
  type StoredSettings,
  type SettingKey,
  type Settings,
} from '../../config/settings.js';
import { audited } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { wrapWords } from '../shared/terminal.js';
import { withPool } from '../shared/with-pool.js';

const HELP_TEXT_COLUMNS = 76;

const HELP = `
Settings are stored on the pool's disks and move with them. If the pool is not
mounted, the command opens it briefly. KEY=default restores the default value.

Example:
  ostraka settings photos
  ostraka settings photos durability=close commit-interval=2s
  ostraka settings photos commit-interval=default
`;

/** The daemon's answer to a `settings` request. */
interface SettingsAnswer {
  /** The changed settings that take effect at the next mount. */
  readonly pending: readonly string[];
  /** All settings that were set. A daemon of an older version, which runs until "ostraka restart", leaves this out. */
  readonly settings?: StoredSettings;
}

export function addSettings(program: Command, context: Context): void {
  const { output } = context;
  program
    .command('settings')
    .description("show or change a pool's settings")
    .argument('<NAME>', 'the pool')
    .argument('[KEY[=VALUE]...]', 'settings to show, or to change')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .addHelpText('after', `\nSettings:\n${settingKeys.map(settingHelp).join('\n')}\n`)
    .action(async (name: string, given: string[], options: { json?: boolean }) => {
      const changes = given.filter((text) => text.includes('='));
      const shown = given.filter((text) => !text.includes('=')).map((text) => settingKey(text));
      const settings = effectiveSettings(await exchange(context, name, parseChanges(changes)));
      if (changes.length > 0 && shown.length === 0 && options.json !== true) return;
      const keys = shown.length > 0 ? shown : settingKeys;
      if (options.json === true) output.json(settingsReport(keys, settings));
      else if (shown.length === 1) output.line(shown[0]?.format(settings));
      else
        output.table(
          ['SETTING', 'VALUE', 'DEFAULT', 'MEANING'],
          keys.map((key) => [key.key, key.format(settings), key.format(defaultSettings), key.summary]),
          [],
          3,
        );
    });
}

function settingHelp({ key, alias, summary, values }: SettingKey): string {
  const lines = [summary, `(${values})`].flatMap((text) => wrapWords(text, HELP_TEXT_COLUMNS));
  return [`  ${key}${alias === undefined ? '' : ` (or ${alias})`}`, ...lines.map((line) => `    ${line}`)].join('\n');
}

/** Holds each setting as text under the name that is typed, and as a plain value under a name that ends in its unit. */
function settingsReport(keys: readonly SettingKey[], settings: Settings): Record<string, unknown> {
  return {
    ...settingsByName(keys, settings),
    ...Object.fromEntries(keys.map(({ field }) => [field, settings[field]])),
  };
}

function parseChanges(changes: readonly string[]): StoredSettings {
  const changed: StoredSettings = {};
  for (const text of changes) {
    const at = text.indexOf('=');
    const [key, value] = [settingKey(text.slice(0, at)), text.slice(at + 1)];
    Object.assign(changed, key.parse(value === 'default' ? key.format(defaultSettings) : value));
  }
  return changed;
}

/**
 * Stores the changes, if any, on the disks, and returns all settings that were set. If the disks cannot be used, the pool
 * definition takes their place and a warning is printed.
 * @throws OperatingError if a mounted pool refuses the change
 */
async function exchange(context: Context, name: string, changed: StoredSettings): Promise<StoredSettings> {
  const { folders, output } = context;
  const definition = await readDefinition(folders, name);
  const changes = Object.keys(changed).length > 0;
  const keepLocally = async (): Promise<StoredSettings> => {
    if (!changes) return definition.settings;
    const change = (): Promise<PoolDefinition> =>
      changeDefinition(folders, name, (before) => ({ ...before, settings: { ...before.settings, ...changed } }));
    return (await audited(context, name, 'settings', { settings: changed, local: true }, change)).settings;
  };
  const pool = { mounted: false, reached: false };
  let answer: SettingsAnswer;
  try {
    answer = await withPool(
      context,
      name,
      'settings',
      async (client, { unmounted }) => {
        pool.reached = true;
        pool.mounted = !unmounted;
        return (await client.request({ verb: 'settings', settings: changed })) as SettingsAnswer;
      },
      { quiet: true, showsProgress: false },
    );
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    const needsKey = definition.encryption !== undefined || context.keyFile !== undefined;
    // A missing or wrong key must change nothing.
    if (needsKey && !pool.reached && context.unlocked === undefined && code !== 'ENXIO' && code !== 'EBUSY') throw thrown;
    const settings = await keepLocally();
    const problem = `the settings could not be ${changes ? 'stored on' : 'read from'} the disks: ${message}`;
    const consequence = changes
      ? "The change is only in this machine's pool definition. It is stored when the pool is next opened for writing here."
      : "These are the values in this machine's pool definition.";
    if (changes && pool.mounted) throw new OperatingError(code, problem, { hint: consequence });
    output.warning(`${problem}. ${consequence}`);
    return settings;
  }
  if (pool.mounted && answer.pending.length > 0) output.remark(`${answer.pending.join(', ')}: takes effect at the next mount.`);
  return answer.settings ?? keepLocally();
}
