/** Changes the holds on the buckets of a mirror. `namespace/api/held-access.ts` says what a hold is. */
import {
  HOLD_SETTING,
  holdTrusting,
  IDLE,
  isAccessHeld,
  withHold,
  withholdsAccess,
} from '../../namespace/api/held-access.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { asReceiver, type ReceiverDependencies } from './receipts.js';

/** Returns the buckets of the mirror whose holds still withhold something. */
async function changeHolds(
  { metadataStore, buckets, changes, clock }: ReceiverDependencies,
  mirror: Ino,
  wanted: (bucket: Bucket) => string | undefined,
): Promise<string[]> {
  const names: string[] = [];
  for (const found of buckets.all().filter(isAccessHeld)) {
    await clock.yield();
    if ((await metadataStore.mirrors.around(found.directory)) !== mirror) continue;
    if (withholdsAccess(withHold(found, wanted(found)))) names.push(found.name);
    if (wanted(found) === found.settings.get(HOLD_SETTING)) continue;
    await changes.commit(async (change) => {
      asReceiver(change);
      const bucket = metadataStore.buckets.get(found.directory);
      if (bucket !== undefined && isAccessHeld(bucket)) buckets.putIn(change, withHold(bucket, wanted(bucket)));
    });
  }
  return names;
}

/** Lets the users who have come from the sender have what the mirror's buckets give them. */
export async function trustUsers(
  dependencies: ReceiverDependencies,
  mirror: Ino,
  users: ReadonlySet<string>,
): Promise<void> {
  await changeHolds(dependencies, mirror, (bucket) => holdTrusting(bucket, (user) => users.has(user)));
}

/**
 * Ends the holds that withhold nothing, when a mirror becomes writable. They would only block what its users grant
 * later. Returns the names of the buckets that stay held.
 */
export function endIdleHolds(dependencies: ReceiverDependencies, mirror: Ino): Promise<string[]> {
  const wanted = (bucket: Bucket): string | undefined =>
    withholdsAccess(bucket) ? bucket.settings.get(HOLD_SETTING) : IDLE;
  return changeHolds(dependencies, mirror, wanted);
}
