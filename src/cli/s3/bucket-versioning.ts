/** The options of `ostraka bucket` for versioning and Object Lock, and the words for their state. */
import { Option, type Command } from 'commander';
import type { VersioningRequest } from '../../admin/buckets/operations.js';
import type { BucketReport } from '../../admin/buckets/reports.js';
import { OperatingError } from '../../base/errors.js';
import { DAY_MS } from '../../base/limits.js';
import { plural } from '../../base/plural.js';
import { parseDuration } from '../../base/values/duration.js';
import { BYPASS_CHOICES, type Bypass } from '../../frontend/s3/api/object-lock.js';
import { DEFAULT_RETENTION_MAX } from '../../namespace/limits.js';
import type { Output } from '../shared/output.js';

export interface VersioningArguments {
  readonly versioning?: boolean;
  readonly suspendVersioning?: boolean;
  readonly objectLock?: boolean;
  readonly retention?: string;
  readonly compliance?: boolean;
  readonly bypass?: Bypass;
}

export function addVersioningOptions(command: Command): void {
  const bypass = 'the users who may weaken locks (default: admins, if this command enables Object Lock)';
  command
    .option('--versioning', 'keep the old version when a file is changed or deleted')
    .option('--object-lock', 'enable Object Lock and versioning; this cannot be undone')
    .option('--retention <DURATION|none>', 'lock each new version for this long, such as 30d or 7y')
    .option('--compliance', 'with --retention: lock in compliance mode, which no user can lift (default: governance mode)')
    .addOption(new Option('--bypass <USERS>', bypass).choices(BYPASS_CHOICES));
}

function parsePeriod(text: string): { count: number; unit: 'days' | 'years' } {
  // A number without a unit would count seconds.
  const days = /[a-z]/i.test(text) ? (parseDuration(text) ?? NaN) / DAY_MS : NaN;
  if (!Number.isInteger(days) || days < 1 || days > DEFAULT_RETENTION_MAX.days)
    throw new OperatingError('EINVAL', `"${text}" is not a valid value for --retention`, {
      hint: `Give whole days from 1d to ${DEFAULT_RETENTION_MAX.years}y, such as 30d, 6w or 7y, or give "none".`,
    });
  // Years include their leap days.
  return days % 365 === 0 && /\d\s*y/i.test(text) ? { count: days / 365, unit: 'years' } : { count: days, unit: 'days' };
}

/** Returns undefined if none of the options is given. @throws OperatingError EINVAL */
export function parseVersioning(options: VersioningArguments): VersioningRequest | undefined {
  const { versioning, suspendVersioning, objectLock, retention, compliance, bypass } = options;
  const period = retention === undefined ? undefined : /^(none|off)$/i.test(retention.trim()) ? null : parsePeriod(retention);
  if (compliance === true && !period)
    throw new OperatingError('EINVAL', '--compliance needs a period', { hint: 'Add one, as in --retention 30d.' });
  const change: VersioningRequest = {
    state: suspendVersioning === true ? 'suspended' : (versioning ?? objectLock) === true ? 'enabled' : undefined,
    objectLock: objectLock === true || undefined,
    defaultRetention: period && { mode: compliance === true ? 'compliance' : 'governance', ...period },
    bypass,
  };
  return Object.values(change).some((value) => value !== undefined) ? change : undefined;
}

/** A daemon of an earlier version reports none of these fields. */
type State = Partial<Pick<BucketReport, 'versioning' | 'object_lock'>>;

function defaultText({ object_lock: lock }: State): string | undefined {
  const retention = lock?.default_retention;
  if (!retention) return undefined;
  return `${retention.mode}, ${retention.years === null ? plural(retention.days ?? 0, 'day') : plural(retention.years, 'year')}`;
}

/** Returns the cells VERSIONING and LOCK of a table. */
export function versioningCells(bucket: State): string[] {
  return [bucket.versioning ?? '-', defaultText(bucket) ?? (bucket.object_lock ? 'enabled' : '-')];
}

export function printVersioning(output: Output, bucket: State): void {
  const { versioning, object_lock: lock } = bucket;
  if (!versioning) return;
  output.line(`Versioning is ${versioning}. Old versions take space until they are deleted.`);
  if (!lock) return;
  output.line(`Object Lock is enabled. Default retention: ${defaultText(bucket) ?? 'none'}.`);
  const users = lock.bypass === 'admins' ? 'Only admins' : "The bucket's owner and admins";
  output.line(`${users} may bypass governance mode, lift legal holds and weaken the default.`);
}
