/**
 * Decides which control requests the console's operator may send. A stolen session must not be able to run a program or to change who can
 * unlock or reach the pool's daemon, so a verb is refused unless it is listed here.
 */
import * as v from 'valibot';
import { OperatingError } from '../base/errors.js';
import { requestSchema, type ControlRequest } from './control-protocol.js';

const VERBS = new Set<ControlRequest['verb']>([
  ...(['status', 'events', 'traffic', 'traffic-history', 'where', 'job', 'findings', 'audit-search', 'cluster-report'] as const),
  ...(['offline', 'online', 'disk-add', 'disk-drain', 'disk-replace', 'disk-remove'] as const),
  ...(['share', 'share-locate', 'lock-show', 'class-show', 'quota-show'] as const),
  ...(['bucket-create', 'bucket-set', 'bucket-show', 'bucket-list', 'bucket-delete'] as const),
  ...(['lifecycle-list', 'lifecycle-show', 'lifecycle-set', 'lifecycle-run', 'lifecycle-step'] as const),
  ...(['version-locate', 'version-list', 'version-read', 'version-restore', 'version-delete'] as const),
  ...(['snapshot-create', 'snapshot-hold', 'snapshot-schedule', 'snapshot-list'] as const),
  ...(['snapshot-diff', 'snapshot-restore', 'snapshot-delete', 'snapshot-more'] as const),
  ...(['user-create', 'user-list', 'user-show', 'user-set', 'user-delete'] as const),
  ...(['group-create', 'group-list', 'group-show', 'group-delete', 'group-add', 'group-remove'] as const),
  ...(['role-create', 'role-list', 'role-show', 'role-set', 'role-delete'] as const),
  ...(['policy-create', 'policy-list', 'policy-show', 'policy-delete', 'policy-attach', 'policy-detach', 'policy-test'] as const),
  ...(['key-create', 'key-list', 'key-set', 'key-delete', 'key-rotate'] as const),
]);

/** @throws OperatingError EINVAL, EACCES */
export function parseOperatorRequest(message: unknown): ControlRequest {
  const parsed = v.safeParse(requestSchema, message);
  if (!parsed.success) throw new OperatingError('EINVAL', `the request is not valid at "${v.getDotPath(parsed.issues[0]) ?? 'verb'}"`);
  const { verb } = parsed.output;
  if (VERBS.has(verb)) return parsed.output;
  throw new OperatingError('EACCES', `the console cannot send the request "${verb}"`, { hint: 'Use the ostraka command.' });
}
