/** Holds the lifecycle rules that would begin to act on a replica when it becomes writable (I17). */
import { LIFECYCLE_SETTING, withHeldLifecycle } from '../api/lifecycle.js';
import type { Ino } from '../api/namespace.js';
import { ancestry } from './admission.js';
import { asReceiver, type ReceiverParts } from './receipts.js';

/** Returns the names of the buckets, which lie in the replica or around it. */
export async function holdLifecycles({ metadataStore, buckets, changes, clock }: ReceiverParts, replica: Ino): Promise<string[]> {
  const above = await ancestry(metadataStore, replica);
  const names: string[] = [];
  for (const { name, directory } of buckets.all().filter(({ settings }) => settings.has(LIFECYCLE_SETTING))) {
    await clock.yield();
    if (!above.includes(directory) && (await metadataStore.replicas.around(directory)) !== replica) continue;
    await changes.commit(async (change) => {
      asReceiver(change);
      const bucket = metadataStore.buckets.get(directory);
      if (bucket !== undefined) buckets.putIn(change, { ...bucket, settings: withHeldLifecycle(bucket.settings) });
    });
    names.push(name);
  }
  return names;
}
