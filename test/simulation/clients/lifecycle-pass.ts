/** Runs a pass of lifecycle rules for the S3 clients. */
import type { Bucket, ObjectStore } from '../../../src/engine/namespace/api/object-store.js';
import type { Configuration } from '../../../src/frontend/s3/lifecycle/configuration.js';
import {
  passStep,
  START,
  type DueLifecycleAction,
  type LifecycleCursor,
  type LifecyclePassStep,
} from '../../../src/frontend/s3/lifecycle/pass.js';
import type { World } from '../world/world.js';

/**
 * No history lasts a day, so a pass is given a time at which every rule is due. The store still judges locks by its own
 * clock.
 */
const FAR_FUTURE_MS = Date.UTC(3000, 0);

/**
 * Applies one rule to the keys with a prefix, and returns what it did.
 * @throws OperatingError of the first action that failed, unless the operator has removed the class of a transition
 * meanwhile
 */
export async function applyRule(
  world: World,
  { store, bucket, prefix }: { readonly store: ObjectStore; readonly bucket: Bucket; readonly prefix: string },
  rule: Partial<Configuration['Rules'][number]>,
): Promise<DueLifecycleAction[]> {
  const configuration = { Rules: [{ ID: 'rule', Status: 'Enabled' as const, Filter: { Prefix: prefix }, ...rule }] };
  const pass = { store, bucket, configuration, uploadExpiryDays: 0, nowMs: FAR_FUTURE_MS, dryRun: false };
  const done: DueLifecycleAction[] = [];
  for (let cursor: LifecycleCursor | undefined = START; cursor !== undefined;) {
    const { actions, next }: LifecyclePassStep = await passStep(pass, cursor);
    for (const action of actions) {
      const { error, due } = action;
      if (error === undefined) done.push(action);
      else if (due.storageClass === undefined || error.code !== 'EINVAL') throw error;
    }
    cursor = next;
  }
  for (const { action } of done) world.count(`lifecycle: ${action}`);
  return done;
}
