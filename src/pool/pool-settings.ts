/**
 * The settings of an open pool. Rows of the index hold them, so that they travel with the disks, and a revision number
 * counts their changes. The pool definition holds a copy (`settings`) and what the disks held when that copy was made
 * (`synced`). Opening the pool merges the two, one setting at a time:
 *
 *   only one side has a value                         that value
 *   the definition changed since `synced`             the definition's: an edit, or a change that could not be stored
 *   the disks changed since `synced`, or both did     the disks': another machine has used the pool
 *   the disks have an older revision than `synced`    the definition's: a recovery has gone back in time
 *   the disks have no revision                        the definition's: only older versions have opened the pool
 *
 * Whenever one value replaces another, the operator gets a notice.
 */
import type { Clock } from '../base/async/clock.js';
import { Mutex } from '../base/async/mutex.js';
import { integer } from '../base/data/schemas.js';
import { asOperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import type { IndexStore } from '../metadata/index/api/index-store.js';
import {
  decodeSetting,
  encodeSetting,
  jsonSetting,
  parseSettingKey,
  scrubPresetKey,
  SETTING_ROWS_MAX,
  settingRowKey as rowKey,
  settingRange,
  settingsRevisionKey,
  findSettingsRevision,
} from '../metadata/index/schema/pool-rows.js';
import { tableRange, TABLES } from '../metadata/index/schema/tables.js';
import type { PoolDefinition } from './config/pool-definition.js';
import {
  effectiveSettings,
  MONTHLY_SCRUB_MS,
  settingKeys,
  type StoredSettings,
  settingsInForce,
  type CachePlan,
  type EffectiveSettings,
} from './config/settings.js';

type Revised = NonNullable<PoolDefinition['synced']>;

export interface PoolSettingsOptions {
  readonly index: IndexStore;
  readonly definition: PoolDefinition;
  readonly clock: Pick<Clock, 'now'>;
  readonly log: Log;
  /** What a pool gets when it is opened for the first time, unless its definition has other values. */
  readonly firstSettings?: StoredSettings | undefined;
  /** Only a daemon has a plan. Without one, the caches do not depend on the machine. */
  readonly caches?: CachePlan | undefined;
  /** Changes the pool's definition on this machine. Undefined in simulation. */
  readonly changeDefinition: ((change: (definition: PoolDefinition) => PoolDefinition) => Promise<unknown>) | undefined;
}

export class PoolSettings {
  /** One sentence for each value that the merge replaced. */
  readonly #mergeNotices: readonly string[];
  readonly #options: PoolSettingsOptions;
  #current: Revised;
  /** The definition's settings as this process last saw them. Any other value there is a later edit. */
  #inDefinition: StoredSettings;
  /** See `scrubPresetKey`. */
  #scrubPresetAt: number | undefined;
  readonly #changing = new Mutex();

  private constructor(options: PoolSettingsOptions, current: Revised, notices: readonly string[]) {
    this.#options = options;
    this.#current = current;
    this.#inDefinition = options.definition.settings;
    this.#mergeNotices = notices;
  }

  /**
   * Merges the definition's settings with those on the disks, and stores the result on both sides if the index is
   * writable.
   */
  static async open(options: PoolSettingsOptions): Promise<PoolSettings> {
    const { index, definition, clock, log, firstSettings } = options;
    const { merged: known, notices } = merge(await readRows(index, log), definition);
    // The root directory is written after the settings, so a crash during the first opening cannot lose them.
    const isNew = firstSettings !== undefined && (await index.scan(tableRange(TABLES.inode, 1))).length === 0;
    const merged = isNew
      ? { revision: Math.max(1, known.revision), settings: { ...firstSettings, ...known.settings } }
      : known;
    for (const notice of notices) log('warn', notice);
    const settings = new PoolSettings(options, merged, notices);
    if (isNew && known.settings.scrubIntervalMs === undefined) {
      settings.#scrubPresetAt = clock.now().seconds;
    } else if (merged.settings.scrubIntervalMs === MONTHLY_SCRUB_MS) {
      settings.#scrubPresetAt = await jsonSetting(index, scrubPresetKey(), integer(0));
    }
    if (index.writable && merged.revision > 0) {
      await writeRows(index, merged, settings.#scrubPresetAt);
      await settings.#remember({});
    }
    return settings;
  }

  /** The settings that were set. Some take effect only at the next mount. */
  get stored(): StoredSettings {
    return this.#current.settings;
  }

  /**
   * When the pool began with its `scrub-interval`, in seconds since 1970. Undefined once somebody has set that, and in
   * a pool that began without one.
   */
  get scrubPresetAt(): number | undefined {
    return this.#scrubPresetAt;
  }

  /** The settings with this machine's defaults and limits. */
  get effective(): EffectiveSettings {
    return settingsInForce(this.stored, this.#options.caches);
  }

  /** The defaults that depend on the machine. */
  get defaults(): StoredSettings {
    return this.#options.caches?.defaults ?? {};
  }

  /** One sentence for each setting that is too large for this machine. */
  get lowered(): string[] {
    const wanted = { ...this.effective, ...this.stored };
    const effective = this.effective;
    return settingKeys
      .filter(({ field }) => wanted[field] !== effective[field])
      .map(
        (key) =>
          `The setting ${key.key} is ${key.format(wanted)}, but the daemon's memory allows only ${key.format(effective)}.`,
      );
  }

  get notices(): string[] {
    return [...this.#mergeNotices, ...this.lowered];
  }

  /**
   * Resolves when the change is durable on the disks.
   * @throws OperatingError EROFS, or whatever keeps it from being durable
   */
  async change(changed: StoredSettings): Promise<void> {
    if (Object.keys(changed).length === 0) return;
    await this.#changing.enqueue(async () => {
      const { index } = this.#options;
      const next = { revision: this.#current.revision + 1, settings: { ...this.stored, ...changed } };
      const scrubPresetAt = changed.scrubIntervalMs === undefined ? this.#scrubPresetAt : undefined;
      await writeRows(index, next, scrubPresetAt);
      this.#scrubPresetAt = scrubPresetAt;
      this.#current = next;
      await index.durable();
      await this.#remember(changed);
    });
  }

  /** Copies the settings into the definition. A failure loses nothing, because the next merge finds the disks newer. */
  async #remember(changed: StoredSettings): Promise<void> {
    const { changeDefinition, log } = this.#options;
    const synced = this.#current;
    try {
      await changeDefinition?.((definition) => {
        const edited = settingKeys
          .map(({ field }) => field)
          .filter(
            (field) =>
              ![undefined, this.#inDefinition[field]].includes(definition.settings[field]) &&
              changed[field] === undefined,
          );
        const edits = Object.fromEntries(edited.map((field) => [field, definition.settings[field]]));
        return { ...definition, settings: { ...synced.settings, ...edits }, synced };
      });
      this.#inDefinition = synced.settings;
    } catch (thrown) {
      log('warn', `the settings could not be copied into the pool's definition: ${asOperatingError(thrown).message}`);
    }
  }
}

function merge(disks: Revised, { settings: local, synced }: PoolDefinition): { merged: Revised; notices: string[] } {
  const base = synced ?? { revision: 0, settings: {} };
  const disksAreOlder = disks.revision === 0 || disks.revision < base.revision;
  const settings = { ...disks.settings };
  const notices: string[] = [];
  let edited = false;
  for (const key of settingKeys) {
    const here = local[key.field];
    const there = disks.settings[key.field];
    const before = base.settings[key.field];
    if (here === undefined || here === there) continue;
    const ours = key.format(effectiveSettings(local));
    const theirs = key.format(effectiveSettings(disks.settings));
    if (there !== undefined && there !== before && !disksAreOlder) {
      notices.push(
        `The setting ${key.key} is ${theirs}, as stored on the disks. This machine's pool definition had ${ours}.`,
      );
      continue;
    }
    if (there !== undefined) {
      notices.push(`The setting ${key.key} is ${ours}, as in this machine's pool definition. The disks had ${theirs}.`);
    }
    Object.assign(settings, { [key.field]: here });
    edited ||= here !== before;
  }
  const revision = Math.max(disks.revision, base.revision) + (edited ? 1 : 0);
  return {
    merged: { revision: Object.keys(settings).length > 0 ? Math.max(1, revision) : revision, settings },
    notices,
  };
}

/** Rows that this version does not know, or cannot read, are skipped and stay as they are. */
async function readRows(index: IndexStore, log: Log): Promise<Revised> {
  const settings: StoredSettings = {};
  const rows = await index.scan(settingRange(SETTING_ROWS_MAX));
  for (const { key, value } of rows) {
    const name = parseSettingKey(key);
    try {
      Object.assign(settings, settingKeys.find((each) => (each.row ?? each.key) === name)?.parse(decodeSetting(value)));
    } catch (thrown) {
      log('warn', `the setting ${name} in the index cannot be used`, { error: asOperatingError(thrown).message });
    }
  }
  return { revision: findSettingsRevision(rows), settings };
}

/** Writes the rows that differ, in one transaction. */
async function writeRows(
  index: IndexStore,
  { revision, settings }: Revised,
  scrubPresetAt: number | undefined,
): Promise<void> {
  const effective = effectiveSettings(settings);
  const rows = settingKeys
    .filter(({ field }) => settings[field] !== undefined)
    .map((key) => ({ key: rowKey(key.row ?? key.key), value: encodeSetting(key.format(effective)) }));
  rows.push({ key: settingsRevisionKey(), value: encodeSetting(String(revision)) });
  if (scrubPresetAt !== undefined) rows.push({ key: scrubPresetKey(), value: encodeSetting(String(scrubPresetAt)) });
  await index.transact(async (tx) => {
    const isPresetOver = scrubPresetAt === undefined && (await tx.get(scrubPresetKey())) !== undefined;
    if (isPresetOver) tx.delete(scrubPresetKey());
    for (const { key, value } of rows) {
      if ((await tx.get(key))?.equals(value) !== true) tx.put(key, value);
    }
  });
}
