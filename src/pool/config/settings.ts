/** The settings of a pool: their names, units, bounds and defaults. pool/pool-settings.ts stores the values. */
import * as v from 'valibot';
import { OperatingError } from '../../base/errors.js';
import { DAY_MS, MiB, GiB } from '../../base/limits.js';
import { integer } from '../../base/data/schemas.js';
import { COMPRESSION_LEVEL_MAX, formatCompression, parseCompression } from '../../base/values/compression.js';
import { formatExactDuration, parseDuration } from '../../base/values/duration.js';
import { parseCount, plainText } from '../../base/values/number.js';
import { formatExactBytes, parseSize } from '../../base/values/size.js';
import * as storeLimits from '../../data/disk/s3/limits.js';
import {
  AUDIT_BYTES_DEFAULT,
  AUDIT_BYTES_MAX,
  AUDIT_BYTES_MIN,
  READ_CACHE_BYTES_MAX,
  WRITE_BACK_BYTES_MAX,
} from './limits.js';
import type { NamespaceSettings } from '../../engine/namespace/api/namespace.js';

const COMMIT_INTERVAL_MS_MIN = 50;
const COMMIT_INTERVAL_MS_MAX = 60_000;
const CACHE_BYTES_MIN = 1 * MiB;
const WRITE_BACK_BYTES_MIN = 16 * MiB;
const MEMORY_BYTES_MAX = 16 * GiB;
const HOUR_MS = 3_600_000;
const BACKUP_INTERVAL_MS_MIN = HOUR_MS / 6;
const BACKUP_INTERVAL_MS_MAX = 24 * 365 * HOUR_MS;
const BACKUP_KEEP_MAX = 1000;
const REBUILD_AFTER_MS_MIN = 1000;
const REBUILD_AFTER_MS_MAX = 365 * DAY_MS;
const UPLOAD_EXPIRY_DAYS_MAX = 3650;
/** The longest scrub interval. A longer one would raise the alert `scrub-overdue`. */
export const SCRUB_DAYS_MAX = 35;
/** The scrub interval of a new pool. */
export const MONTHLY_SCRUB_MS = 30 * DAY_MS;
const SWITCH = new Map(
  Object.entries({ on: true, yes: true, true: true, 1: true, off: false, no: false, false: false, 0: false }),
);

/**
 * The settings as stored, where a missing one has its default. Unknown keys from a newer version are refused, not
 * dropped.
 */
export const settingsSchema = v.strictObject({
  durability: v.optional(v.picklist(['interval', 'close'])),
  commitIntervalMs: v.optional(integer(COMMIT_INTERVAL_MS_MIN, COMMIT_INTERVAL_MS_MAX)),
  readCacheBytes: v.optional(integer(CACHE_BYTES_MIN, MEMORY_BYTES_MAX)),
  uploadMemoryBytes: v.optional(integer(WRITE_BACK_BYTES_MIN, MEMORY_BYTES_MAX)),
  snapshotIntervalMs: v.optional(integer(BACKUP_INTERVAL_MS_MIN, BACKUP_INTERVAL_MS_MAX)),
  snapshotKeep: v.optional(integer(1, BACKUP_KEEP_MAX)),
  /** 0 means that requests are not recorded. */
  auditBytes: v.optional(v.union([v.literal(0), integer(AUDIT_BYTES_MIN, AUDIT_BYTES_MAX)])),
  storeTimeoutMs: v.optional(integer(storeLimits.TIMEOUT_MS_MIN, storeLimits.TIMEOUT_MS_MAX)),
  /** The zstd level, or 0 for no compression. */
  compressionLevel: v.optional(integer(0, COMPRESSION_LEVEL_MAX)),
  dedup: v.optional(v.boolean()),
  /** 0 means that the daemon starts no scrubs. */
  scrubIntervalMs: v.optional(
    v.union([v.literal(0), v.pipe(integer(DAY_MS, SCRUB_DAYS_MAX * DAY_MS), v.multipleOf(DAY_MS))]),
  ),
  /** 0 means that multipart uploads expire only by lifecycle rules. */
  uploadExpiryDays: v.optional(integer(0, UPLOAD_EXPIRY_DAYS_MAX)),
  /** 0 means that only a command starts the rebuild of a dead disk. */
  rebuildAfterMs: v.optional(v.union([v.literal(0), integer(REBUILD_AFTER_MS_MIN, REBUILD_AFTER_MS_MAX)])),
});

export type StoredSettings = v.InferOutput<typeof settingsSchema>;

/** All settings, with defaults filled in. */
export type EffectiveSettings = { readonly [Key in keyof StoredSettings]-?: NonNullable<StoredSettings[Key]> };

export const defaultSettings: EffectiveSettings = {
  durability: 'interval',
  commitIntervalMs: 1000,
  readCacheBytes: READ_CACHE_BYTES_MAX,
  uploadMemoryBytes: WRITE_BACK_BYTES_MAX,
  snapshotIntervalMs: 24 * HOUR_MS,
  snapshotKeep: 7,
  auditBytes: AUDIT_BYTES_DEFAULT,
  storeTimeoutMs: storeLimits.TIMEOUT_MS,
  compressionLevel: 0,
  dedup: false,
  scrubIntervalMs: 0,
  uploadExpiryDays: 0,
  rebuildAfterMs: HOUR_MS,
};

/**
 * What a new pool starts with. These are no defaults, because an upgrade must not begin to delete or scrub
 * anything in an existing pool.
 */
export const newPoolSettings: StoredSettings = { uploadExpiryDays: 7, scrubIntervalMs: MONTHLY_SCRUB_MS };

export function effectiveSettings(stored: StoredSettings): EffectiveSettings {
  return { ...defaultSettings, ...stored };
}

/** The settings whose defaults and limits depend on the machine's memory. */
export const CACHE_FIELDS = ['readCacheBytes', 'uploadMemoryBytes'] as const;

/** The default and the largest sizes of the caches on one machine. memory.ts chooses them. */
export type CachePlan = Readonly<Record<'defaults' | 'most', Pick<EffectiveSettings, (typeof CACHE_FIELDS)[number]>>>;

/**
 * Returns all settings with the defaults and limits of this machine. Settings travel with the disks, so one that is too
 * large for this machine is lowered, and not refused.
 */
export function settingsInForce(stored: StoredSettings, caches: CachePlan | undefined): EffectiveSettings {
  const settings = { ...defaultSettings, ...caches?.defaults, ...stored };
  for (const field of CACHE_FIELDS) settings[field] = Math.min(settings[field], caches?.most[field] ?? Infinity);
  return settings;
}

/**
 * The settings in force, as the namespace reads them. This is a class because V8 stores an object literal with getters
 * as a dictionary, which makes every access a hash lookup.
 */
export class LiveSettings implements NamespaceSettings {
  readonly writeBackBytesMax: number;
  readonly #inForce: () => EffectiveSettings;

  constructor(inForce: () => EffectiveSettings) {
    this.#inForce = inForce;
    this.writeBackBytesMax = inForce().uploadMemoryBytes;
  }

  get commitIntervalMs(): number {
    return this.#inForce().commitIntervalMs;
  }

  get durability(): 'interval' | 'close' {
    return this.#inForce().durability;
  }

  get readCacheBytesMax(): number {
    return this.#inForce().readCacheBytes;
  }
}

/** One setting as the operator sees it. */
export interface SettingKey {
  readonly key: string;
  /** The name of its row in the index, if that is not `key`. */
  readonly row?: string;
  readonly field: keyof EffectiveSettings;
  readonly summary: string;
  readonly values: string;
  /** Takes effect on a mounted pool at once. */
  readonly live: boolean;
  parse(text: string): StoredSettings;
  format(settings: EffectiveSettings): string;
}

function durationMs(text: string): number | undefined {
  const ms = parseDuration(text);
  return ms === undefined ? undefined : Math.round(ms);
}

function refuse(key: SettingKey, text: string): never {
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for ${key.key}`, { hint: `Give ${key.values}.` });
}

function checked(key: SettingKey, text: string, value: unknown): StoredSettings {
  const parsed = v.safeParse(settingsSchema, { [key.field]: value });
  return parsed.success && value !== undefined ? parsed.output : refuse(key, text);
}

/** All settings that the operator can change, with how each is parsed and shown. */
export const settingKeys: readonly SettingKey[] = [
  {
    key: 'durability',
    field: 'durability',
    summary:
      'whether close and rename wait for the disks (close), or only until a daemon crash loses nothing (interval)',
    values: 'interval or close',
    live: true,
    parse(text) {
      return checked(this, text, plainText(text).toLowerCase());
    },
    format: (settings) => settings.durability,
  },
  {
    key: 'commit-interval',
    field: 'commitIntervalMs',
    summary: 'how long a change may wait before it is synced to the disks',
    values: 'a time from 50ms to 60s, such as 500ms or 2s',
    live: true,
    parse(text) {
      return checked(this, text, durationMs(text));
    },
    format: ({ commitIntervalMs }) =>
      commitIntervalMs % 1000 === 0 ? `${commitIntervalMs / 1000}s` : `${commitIntervalMs}ms`,
  },
  {
    key: 'read-cache',
    field: 'readCacheBytes',
    summary: 'memory for cached and read-ahead file data',
    values: 'a size from 1MiB to 16GiB',
    live: true,
    parse(text) {
      return checked(this, text, parseSize(text));
    },
    format: (settings) => formatExactBytes(settings.readCacheBytes),
  },
  {
    key: 'upload-memory',
    field: 'uploadMemoryBytes',
    summary: 'memory for written data that is not yet on the disks',
    values: 'a size from 16MiB to 16GiB',
    live: false,
    parse(text) {
      return checked(this, text, parseSize(text));
    },
    format: (settings) => formatExactBytes(settings.uploadMemoryBytes),
  },
  {
    key: 'index-backup-interval',
    row: 'snapshot-interval',
    field: 'snapshotIntervalMs',
    summary: 'how often an index backup is written to the disks, if the index has changed',
    values: 'a time from 10min to 365d, such as 30m, 6h or 1w',
    live: true,
    parse(text) {
      return checked(this, text, durationMs(text));
    },
    format: ({ snapshotIntervalMs }) =>
      snapshotIntervalMs % HOUR_MS === 0 ? `${snapshotIntervalMs / HOUR_MS}h` : `${snapshotIntervalMs}ms`,
  },
  {
    key: 'index-backup-keep',
    row: 'snapshot-keep',
    field: 'snapshotKeep',
    summary: 'how many index backups each disk keeps',
    values: 'a number from 1 to 1000',
    live: true,
    parse(text) {
      return checked(this, text, parseCount(text));
    },
    format: (settings) => String(settings.snapshotKeep),
  },
  {
    key: 'audit-size',
    field: 'auditBytes',
    summary: 'space on the system disk for the audit log of S3 requests',
    values: 'a size from 8MiB to 1TiB, or off',
    live: true,
    parse(text) {
      return checked(this, text, plainText(text).toLowerCase() === 'off' ? 0 : parseSize(text));
    },
    format: ({ auditBytes }) => (auditBytes === 0 ? 'off' : formatExactBytes(auditBytes)),
  },
  {
    key: 'compression',
    field: 'compressionLevel',
    summary: 'how file data is compressed when it is written',
    values: `off, zstd, or zstd:LEVEL with a level from 1 to ${COMPRESSION_LEVEL_MAX}`,
    live: true,
    parse: (text) => ({ compressionLevel: parseCompression(text) }),
    format: ({ compressionLevel }) => formatCompression(compressionLevel),
  },
  {
    key: 'dedup',
    field: 'dedup',
    summary: 'whether new data is deduplicated when the pool is idle',
    values: 'on or off',
    live: true,
    parse(text) {
      return checked(this, text, SWITCH.get(plainText(text).toLowerCase()));
    },
    format: ({ dedup }) => (dedup ? 'on' : 'off'),
  },
  {
    key: 'scrub-interval',
    field: 'scrubIntervalMs',
    summary: 'how often the daemon starts a scrub while the pool is mounted or served (a new pool has 30d)',
    values: `whole days from 1d to ${SCRUB_DAYS_MAX}d, such as 30d or 2w, or off`,
    live: true,
    parse(text) {
      const word = plainText(text).toLowerCase();
      const ms =
        durationMs(new Map(Object.entries({ daily: '1d', weekly: '7d', monthly: '30d' })).get(word) ?? text) ?? 0;
      if (word === 'off') return checked(this, text, 0);
      return checked(this, text, ms > 0 ? ms : undefined);
    },
    format: ({ scrubIntervalMs }) => (scrubIntervalMs === 0 ? 'off' : `${scrubIntervalMs / DAY_MS}d`),
  },
  {
    key: 'rebuild-after',
    field: 'rebuildAfterMs',
    summary: 'how long a disk may be out of use before its shards and its vote are rebuilt on the others',
    values: 'a time from 1s to 365d, such as 30min, 6h or 2d, or off',
    live: true,
    parse(text) {
      if (['off', 'never', 'no', 'false'].includes(plainText(text).toLowerCase())) return { rebuildAfterMs: 0 };
      // A time of 0 could mean "at once" or "never".
      const ms = durationMs(text);
      return checked(this, text, ms === 0 ? undefined : ms);
    },
    format: ({ rebuildAfterMs }) => (rebuildAfterMs === 0 ? 'off' : formatExactDuration(rebuildAfterMs)),
  },
  {
    key: 'upload-expiry',
    field: 'uploadExpiryDays',
    summary: 'how long an unfinished multipart upload is kept after its last part (a new pool has 7d)',
    values: `whole days from 1d to ${UPLOAD_EXPIRY_DAYS_MAX}d, such as 3d or 2w, or off`,
    live: true,
    parse(text) {
      const ms = durationMs(text) ?? 0;
      if (plainText(text).toLowerCase() === 'off') return checked(this, text, 0);
      return checked(this, text, ms > 0 ? ms / DAY_MS : undefined);
    },
    format: ({ uploadExpiryDays }) => (uploadExpiryDays === 0 ? 'off' : `${uploadExpiryDays}d`),
  },
  {
    key: 'store-timeout',
    field: 'storeTimeoutMs',
    summary: 'how long a request to an S3 store may make no progress before it is repeated',
    values: 'a time from 1s to 10min, such as 30s',
    live: true,
    parse(text) {
      return checked(this, text, durationMs(text));
    },
    format: ({ storeTimeoutMs }) => (storeTimeoutMs % 1000 === 0 ? `${storeTimeoutMs / 1000}s` : `${storeTimeoutMs}ms`),
  },
];

/** Returns the settings as text, by their names. */
export function settingsByName(keys: readonly SettingKey[], settings: EffectiveSettings): Record<string, string> {
  return Object.fromEntries(keys.map((key) => [key.key, key.format(settings)]));
}

/**
 * Returns the setting with this name.
 * @throws OperatingError EINVAL with a list of the valid names
 */
export function findSetting(name: string): SettingKey {
  const found = settingKeys.find((key) => key.key === name);
  if (found === undefined) {
    throw new OperatingError('EINVAL', `there is no setting "${name}"`, {
      hint: `Settings are ${settingKeys.map((key) => key.key).join(', ')}.`,
    });
  }
  return found;
}
