/** Holds the lifecycle rules that would begin to act on a mirror when it becomes writable (I17). */
import { LIFECYCLE_SETTING, withHeldLifecycle } from '../../namespace/api/lifecycle.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { ancestry } from './admission.js';
import { asReceiver, type ReceiverDependencies } from './receipts.js';

/** Returns the names of the buckets, which lie in the mirror or around it. */
export async function holdLifecycles(
  { metadataStore, buckets, changes, clock }: ReceiverDependencies,
  mirror: Ino,
): Promise<string[]> {
  const above = await ancestry(metadataStore, mirror);
  const names: string[] = [];
  for (const { name, directory } of buckets.all().filter(({ settings }) => settings.has(LIFECYCLE_SETTING))) {
    await clock.yield();
    if (!above.includes(directory) && (await metadataStore.mirrors.around(directory)) !== mirror) continue;
    await changes.commit(async (change) => {
      asReceiver(change);
      const bucket = metadataStore.buckets.get(directory);
      if (bucket !== undefined) buckets.putIn(change, { ...bucket, settings: withHeldLifecycle(bucket.settings) });
    });
    names.push(name);
  }
  return names;
}
