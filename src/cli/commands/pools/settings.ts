/** `ostraka settings`: shows and changes the settings of a pool. */
import type { AnswerOf } from '../../../admin/operations.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { changeDefinition, readDefinition, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import {
  effectiveSettings,
  findSetting,
  settingKeys,
  settingsByName,
  type StoredSettings,
  type SettingKey,
  CACHE_FIELDS,
} from '../../../pool/config/settings.js';
import { ownCaches } from '../../../pool/process/own-memory.js';
import { audited } from '../../shared/audited.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { POOL } from '../../shared/parameters.js';
import { wrapWords } from '../../shared/terminal.js';
import type { PoolWork } from '../../shared/with-pool.js';

const HELP_TEXT_COLUMNS = 76;

export const settings = remoteCommand('settings', "show or change a pool's settings", {
  clusterName: 'whole',
  takes: { ...POOL, '[KEY[=VALUE]...]': 'settings to show, or to change' },
  help: `
Settings are stored on the pool's disks and move with them. If the pool is not
mounted, the command opens it briefly. KEY=default restores the default value.

Example:
  ostraka settings photos
  ostraka settings photos durability=close commit-interval=2s
  ostraka settings photos commit-interval=default

Settings:
${settingKeys.map(settingHelp).join('\n')}`,
}).action(async ({ context, output }, { key: words }) => {
  const changes = words.filter((text) => text.includes('='));
  const shown = words.filter((text) => !text.includes('=')).map((text) => findSetting(text));
  let changed = parseChanges(changes, {});
  // Only the daemon knows the defaults of the caches.
  if (changes.some((text) => text.endsWith('=default')) && CACHE_FIELDS.some((field) => field in changed)) {
    const current = await exchange(context, {});
    changed = parseChanges(changes, current.defaults ?? {});
  }

  const { settings: stored, defaults = {}, warnings = [] } = await exchange(context, changed);
  output.warnings(warnings);
  const values = effectiveSettings({ ...defaults, ...stored });
  const keys = shown.length > 0 ? shown : settingKeys;
  // Each setting appears as text under the name that is typed, and as a plain value under a name that ends in its unit.
  output.result({
    ...settingsByName(keys, values),
    ...Object.fromEntries(keys.map(({ field }) => [field, values[field]])),
  });
  const rows = keys.map((key) => [key.key, key.format(values), key.format(effectiveSettings(defaults)), key.summary]);
  if (shown.length === 1) {
    output.line(shown[0]?.format(values));
  } else if (changes.length === 0 || shown.length > 0) {
    output.table(['SETTING', 'VALUE', 'DEFAULT', 'MEANING'], rows, [], 3);
  }
});

function settingHelp({ key, summary, values }: SettingKey): string {
  const lines = [summary, `(${values})`].flatMap((text) => wrapWords(text, HELP_TEXT_COLUMNS));
  return [`  ${key}`, ...lines.map((line) => `    ${line}`)].join('\n');
}

function parseChanges(changes: readonly string[], defaults: StoredSettings): StoredSettings {
  const changed: StoredSettings = {};
  for (const text of changes) {
    const at = text.indexOf('=');
    const key = findSetting(text.slice(0, at));
    const value = text.slice(at + 1);
    const wanted = value === 'default' ? key.format(effectiveSettings(defaults)) : value;
    Object.assign(changed, key.parse(wanted));
  }
  return changed;
}

/**
 * Stores the changes, if any, on the disks, and returns all settings that were set. If the disks cannot be used, the
 * pool definition takes their place and a warning is printed.
 * @throws OperatingError if a mounted pool refuses the change
 */
async function exchange(
  { context, folders, output, pool: name, remote, open, send }: CommandSession,
  changed: StoredSettings,
): Promise<Partial<AnswerOf<'settings'>>> {
  const request = { verb: 'settings', settings: changed } as const;
  const notePending = ({ pending }: AnswerOf<'settings'>): void => {
    if (pending.length > 0) output.remark(`${pending.join(', ')}: takes effect at the next mount.`);
  };
  if (remote) {
    const answer = await send(request);
    notePending(answer);
    return answer;
  }

  const definition = await readDefinition(folders, name);
  const changes = Object.keys(changed).length > 0;
  const keepLocally = async (): Promise<StoredSettings> => {
    if (!changes) return definition.settings;
    const change = (): Promise<PoolDefinition> =>
      changeDefinition(folders, name, (before) => ({ ...before, settings: { ...before.settings, ...changed } }));
    const stored = await audited(context, name, 'settings', { settings: changed, local: true }, change);
    return stored.settings;
  };
  const pool = { mounted: false, reached: false };
  const work: PoolWork<AnswerOf<'settings'>> = (client, { unmounted }) => {
    pool.reached = true;
    pool.mounted = !unmounted;
    return client.request(request);
  };
  let answer: AnswerOf<'settings'>;
  try {
    // Settings can be stored without the background services.
    answer = await open(work, { quiet: true, showsProgress: false });
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    const needsKey = definition.encryption !== undefined || context.keyFile !== undefined;
    const stayedLocked = needsKey && !pool.reached && context.unlocked === undefined;
    // A missing or wrong key must change nothing.
    if (stayedLocked && code !== 'ENXIO' && code !== 'EBUSY') throw thrown;
    // A daemon of another release may take a definition with a setting that it does not know for damaged.
    if (changes && code === 'EPROTO') throw thrown;

    const settings = await keepLocally();
    const problem = `the settings could not be ${changes ? 'stored on' : 'read from'} the disks: ${message}`;
    const consequence = changes
      ? "The change is only in this machine's pool definition. " +
        'It is stored when the pool is next opened for writing here.'
      : "These are the values in this machine's pool definition.";
    if (changes && pool.mounted) refuse(code, problem, consequence);
    output.warning(`${problem}. ${consequence}`);
    return { settings, defaults: ownCaches().defaults };
  }
  if (pool.mounted) notePending(answer);
  // A daemon of an older version, which runs until "ostraka restart", does not report the settings.
  return { ...answer, settings: answer.settings ?? (await keepLocally()) };
}
