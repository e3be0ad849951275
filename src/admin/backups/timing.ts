/** The settings that say when a backup runs. */
import * as v from 'valibot';
import { about, integer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { DAY_SECONDS } from '../../base/limits.js';
import { afterChange } from '../../base/values/change.js';
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import { timeOfDaySchema } from '../../copies/backup/common/definitions.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import type { Parsed } from '../api/operation.js';

type Timing = Pick<BackupSettings, 'everySeconds' | 'timeOfDay' | 'awaySeconds'>;

export const timingFields = {
  at: about(
    "The time of the runs, as HH:MM in the machine's zone. A backup without an interval then runs daily.",
    v.nullish(timeOfDaySchema),
  ),
  away: about(
    'The disk is meant to be away, and its copy may get this many seconds old. A run starts when it returns, ' +
      'and a backup without an interval then runs daily.',
    v.nullish(integer(1)),
  ),
};

/** Returns the timing that a backup has after a request. */
export function timingAfter(
  old: Timing,
  { every, at, away }: Parsed<typeof timingFields> & { readonly every?: number | null | undefined },
): Timing {
  const implied = at || away ? DAY_SECONDS : undefined;
  return {
    everySeconds: afterChange(old.everySeconds ?? implied, every),
    timeOfDay: afterChange(every === null ? undefined : old.timeOfDay, at),
    awaySeconds: afterChange(old.awaySeconds, away),
  };
}

/** Refuses a timing that contradicts itself or does not suit the destination. @throws OperatingError EINVAL */
export function checkTiming({ target, everySeconds, timeOfDay, awaySeconds }: BackupSettings): void {
  if (timeOfDay !== undefined && (everySeconds === undefined || everySeconds % DAY_SECONDS !== 0)) {
    refuse('EINVAL', 'a time of day needs an interval of whole days', 'Give --every 1d, or --at off.');
  }
  if (awaySeconds !== undefined && !isDirectoryAddress(target.address)) {
    refuse('EINVAL', 'only the disk of a directory can be away', 'Give --away off.');
  }
}
