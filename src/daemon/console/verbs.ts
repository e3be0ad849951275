/**
 * Decides which control requests the console's operator may send. A stolen session must not be able to run a program or to change who can
 * unlock or reach the pool's daemon, so a verb is refused unless it is listed here.
 */
import * as v from 'valibot';
import { OperatingError } from '../../base/errors.js';
import { requestSchema, type ControlRequest } from '../control/control-protocol.js';

const VERBS: readonly ControlRequest['verb'][] = [
  ...(['status', 'events', 'traffic', 'where', 'job', 'findings', 'offline', 'online'] as const),
  ...(['share', 'share-locate', 'lock-show', 'class-show', 'cluster-report', 'quota-show'] as const),
];
const FAMILIES = ['disk', 'bucket', 'lifecycle', 'version', 'snapshot', 'user', 'group', 'role', 'policy', 'key', 'audit', 'traffic'];

/** @throws OperatingError EINVAL, EACCES */
export function parseOperatorRequest(message: unknown): ControlRequest {
  const parsed = v.safeParse(requestSchema, message);
  if (!parsed.success) throw new OperatingError('EINVAL', `the request is not valid at "${v.getDotPath(parsed.issues[0]) ?? 'verb'}"`);
  const { verb } = parsed.output;
  if (VERBS.includes(verb) || FAMILIES.some((family) => verb.startsWith(`${family}-`))) return parsed.output;
  throw new OperatingError('EACCES', `the console cannot send the request "${verb}"`, { hint: 'Use the ostraka command.' });
}
