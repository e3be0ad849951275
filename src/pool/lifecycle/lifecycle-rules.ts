/**
 * Changes and applies the lifecycle rules of a bucket for the operator and the scheduler. It is loaded only when a pass
 * needs it.
 */
import { asOperatingError, OperatingError } from '../../base/errors.js';
import {
  readLifecycleConfiguration,
  parseConfiguration,
  validConfiguration,
  type Configuration,
} from '../../frontend/s3/lifecycle/configuration.js';
import {
  passStep,
  START,
  type DueLifecycleAction,
  type LifecycleCursor,
  type LifecyclePass,
} from '../../frontend/s3/lifecycle/pass.js';
import { uploadIdText } from '../../frontend/s3/operations/uploads.js';
import { shownVersion } from '../../frontend/s3/versions/naming.js';
import { isLifecycleHeld } from '../../engine/namespace/api/lifecycle.js';
import type { Bucket, ObjectStore } from '../../engine/namespace/api/object-store.js';
import type { LifecycleAction, LifecycleStep } from './lifecycle-report.js';

/** A change of a bucket's rules: a document that replaces them or is merged with them, or a rule to remove. */
export interface RuleChange {
  readonly document?: string | undefined;
  readonly merge?: boolean | undefined;
  readonly remove?: string | undefined;
}

/** Returns a bucket's lifecycle configuration, if it has one. @throws OperatingError EIO */
export function storedConfiguration(bucket: Bucket): Configuration | undefined {
  try {
    return readLifecycleConfiguration(bucket);
  } catch (error) {
    throw new OperatingError('EIO', `the stored lifecycle rules cannot be read. ${asOperatingError(error).message}`, {
      hint: 'Replace them with "ostraka lifecycle set --file", or remove them with "ostraka lifecycle remove --all".',
    });
  }
}

/** Returns the configuration after a change, or undefined if no rule is left. @throws OperatingError EINVAL, ENOENT */
export function changedConfiguration(
  store: ObjectStore,
  bucket: Bucket,
  { document, merge, remove }: RuleChange,
): Configuration | undefined {
  const given = document === undefined ? undefined : parseConfiguration(document, store.classes.names());
  if (merge !== true && remove === undefined) return given;
  const old = storedConfiguration(bucket);
  const rules = new Map([...(old?.Rules ?? []), ...(given?.Rules ?? [])].map((rule) => [rule.ID, rule]));
  if (remove !== undefined) {
    const existed = rules.delete(remove);
    if (!existed) {
      throw new OperatingError('ENOENT', `the bucket has no rule "${remove}"`, {
        hint: '"ostraka lifecycle show" lists the rules.',
      });
    }
  }
  return rules.size === 0 ? undefined : validConfiguration({ ...old, Rules: [...rules.values()] });
}

function reportOf(bucket: Bucket, { action, key, id, size, due, error }: DueLifecycleAction): LifecycleAction {
  const shown = action === 'abort' ? uploadIdText(id) : (shownVersion(bucket, id) ?? null);
  const outcome = { rule: due.rule, storage_class: due.storageClass ?? null, error: error?.message ?? null };
  return { bucket: bucket.name, action, key, id: shown, size, ...outcome };
}

/** Takes one step of a pass, by default the first. */
export async function applyRules(
  store: ObjectStore,
  bucket: Bucket,
  {
    nowMs,
    startMs,
    uploadExpiryDays,
    dryRun,
  }: Pick<LifecyclePass, 'nowMs' | 'startMs' | 'uploadExpiryDays'> & { readonly dryRun?: RuleChange | undefined },
  cursor: LifecycleCursor = START,
): Promise<LifecycleStep> {
  const given =
    dryRun?.document === undefined ? storedConfiguration(bucket) : changedConfiguration(store, bucket, dryRun);
  // A dry run shows the operator what a confirmation would do.
  const rules = dryRun === undefined && isLifecycleHeld(bucket.settings) ? undefined : given;
  if (rules === undefined && uploadExpiryDays === 0) return { actions: [], examined: 0, done: true };
  const pass = {
    store,
    bucket,
    configuration: rules ?? { Rules: [] },
    uploadExpiryDays,
    nowMs,
    startMs,
    dryRun: dryRun !== undefined,
  };
  const { actions, examined, next } = await passStep(pass, cursor);
  return { actions: actions.map((action) => reportOf(bucket, action)), examined, next, done: next === undefined };
}
