/** Decides which settings a backup keeps when a request replaces it and does not name them (I20). */
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import type { Backup } from '../../copies/backup/common/definitions.js';
import { PARITY_PERCENT } from '../../copies/backup/limits.js';
import { KEEP_COUNTS } from '../../copies/backup/common/retention.js';
import { shown } from '../../copies/backup/common/backup-context.js';
import { destinationKind } from '../../copies/backup/destinations/kinds.js';
import { VERIFY_SECONDS } from '../../copies/backup/run/verification.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import { replacementWarnings } from '../api/replacement.js';

type Named = Readonly<
  Partial<
    Record<
      'every' | 'at' | 'away' | 'accounts' | 'path' | 'paths' | 'exclude' | 'clearExcludes' | 'excludeCaches',
      unknown
    >
  >
>;

/** Returns the paths that the old settings copy, and the new ones do not name. */
export function droppedPaths(old: BackupSettings, wanted: BackupSettings): string[] {
  const paths = chosenPaths(wanted).map(shown);
  return chosenPaths(old)
    .map(shown)
    .filter((path) => !paths.includes(path));
}

/**
 * Returns the settings of a backup that replaces `old`, with warnings. The old protections that the request does not
 * name stay: the schedule, the accounts, and more parity or verification than the default. The paths and patterns stay
 * too, if the repository is not encrypted.
 */
export function replacing(
  old: Backup,
  wanted: BackupSettings,
  named: Named,
): { settings: BackupSettings; warnings: string[] } {
  let settings = wanted;
  const kept: string[] = [];
  const dropped: string[] = [];
  const decide = (option: string, field: keyof BackupSettings, protects: boolean): void => {
    const list = protects ? kept : dropped;
    list.push(option);
    if (protects) settings = { ...settings, [field]: old[field] };
  };

  const { parityPercent: parity, verifySeconds } = old;
  if (old.everySeconds !== undefined && named.every === undefined) decide('--every', 'everySeconds', true);
  if (old.timeOfDay !== undefined && named.at === undefined) {
    decide(`--at ${old.timeOfDay}`, 'timeOfDay', settings.everySeconds === old.everySeconds);
  }
  if (old.awaySeconds !== undefined && named.away === undefined) {
    decide('--away', 'awaySeconds', old.target.address === wanted.target.address);
  }
  if (old.guardsChanges === false && wanted.guardsChanges === undefined) dropped.push('--no-change-guard');
  if (old.accounts && named.accounts === undefined) {
    // Another destination gets the secrets only on request.
    decide('--accounts', 'accounts', old.target.address === wanted.target.address);
  }
  if (parity !== undefined && wanted.parityPercent === undefined) {
    const { hasParity } = destinationKind(wanted.target.address);
    decide(`--parity ${parity}`, 'parityPercent', hasParity && parity > PARITY_PERCENT);
  }
  if (verifySeconds !== undefined && wanted.verifySeconds === undefined) {
    decide('--verify-every', 'verifySeconds', verifySeconds > 0 && verifySeconds < VERIFY_SECONDS);
  }

  const periods = KEEP_COUNTS.filter((period) => Boolean(old.keep?.[period]) && !wanted.keep?.[period]);
  const counts = periods.map((period) => `${period}=${old.keep?.[period]}`);
  if (counts.length > 0) dropped.push(`--keep ${counts.join()}`);
  if (old.limit !== undefined && wanted.limit === undefined) dropped.push(`--limit ${old.limit}`);
  if (old.expiresOthers && !wanted.expiresOthers) dropped.push('--expire-others');

  const paths = droppedPaths(old, wanted).map((path) => `--path ${path}`);
  const { key } = wanted.target;
  const isUnencrypted = key !== undefined && key.master === undefined;
  if (isUnencrypted && (named.path ?? named.paths ?? wanted.whole) === undefined) {
    settings = { ...settings, path: old.path, included: old.included };
    kept.push(...paths);
  } else {
    dropped.push(...paths);
  }
  const patterns = old.exclude?.filter((pattern) => wanted.exclude?.includes(pattern) !== true) ?? [];
  if (patterns.length > 0 && named.clearExcludes !== true) {
    const options = patterns.map((pattern) => `--exclude ${pattern}`);
    decide(options.join(', '), 'exclude', isUnencrypted && named.exclude === undefined);
  }
  if (old.excludesCaches === true && named.excludeCaches === undefined) dropped.push('--exclude-caches');
  return { settings, warnings: replacementWarnings({ kept, dropped }, 'ostraka backup set') };
}
