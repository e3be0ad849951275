/**
 * Decides for each verb of the control protocol whether the audit log records it, and with which fields. Only the fields that a rule names
 * are recorded, so a secret stays out of the log unless a rule names it. A new verb does not compile without a rule.
 */
import type { ControlRequest } from './control-protocol.js';

/** The fields of an answer that may be recorded. Never add one that holds a secret, a token or a signed URL. */
type AnswerField =
  | 'access_key'
  | 'old_key'
  | 'user'
  | 'name'
  | 'id'
  | 'changed'
  | 'unchanged'
  | 'refused'
  | 'state'
  | 'document'
  | 'rules'
  | 'bytes'
  | 'verified_by'
  | `${'added' | 'removed'}_slots`;

export interface Rule<Request = ControlRequest, Field = string> {
  /**
   * The fields of the request. `name` is recorded under the verb's first word, as `bucket` for bucket-create. Take an access key from the
   * answer instead: one that does not exist may be a secret that was pasted by mistake.
   */
  readonly fields: readonly Field[];
  readonly answer?: readonly AnswerField[];
  /** The name under which the action is recorded. The default is the verb. */
  readonly operation?: (request: Request) => string;
  /** Without it, every request is recorded. */
  readonly when?: (request: Request) => boolean;
  /** The action continues with `STEP` requests, until an answer is `done` or has an empty `cursor`. */
  readonly hasSteps?: true;
}

/** The request changes nothing, and reveals no more than the state of the pool. */
const UNRECORDED = 'unrecorded';
/** The request continues the last action of its connection, whose line will have the outcome. */
export const STEP = 'step';

type Rules = {
  readonly [Request in ControlRequest as Request['verb']]: Rule<Request, Exclude<keyof Request, 'verb'>> | typeof UNRECORDED | typeof STEP;
};

const RULES: Rules = {
  status: UNRECORDED,
  writers: UNRECORDED,
  where: UNRECORDED,
  sync: UNRECORDED,
  release: UNRECORDED,
  findings: UNRECORDED,
  traffic: UNRECORDED,
  'traffic-history': UNRECORDED,
  'cluster-report': UNRECORDED,
  metrics: UNRECORDED,
  'audit-search': UNRECORDED,
  'stop-progress': UNRECORDED,
  events: UNRECORDED,
  'alert-test': { fields: ['id'] },
  restart: { fields: ['command'] },
  stop: { fields: ['lazy'] },
  settings: { fields: ['settings'], when: ({ settings }) => Object.keys(settings).length > 0 },
  job: { fields: ['kind', 'action', 'options'], operation: ({ action }) => `job-${action}`, when: ({ action }) => action !== 'status' },
  'disk-add': { fields: ['directory', 'zone', 'group'] },
  'disk-drain': { fields: ['disk', 'on'] },
  'disk-replace': { fields: ['disk', 'directory', 'force', 'group'] },
  'disk-remove': { fields: ['disk', 'force'] },
  offline: { fields: ['disk'], operation: () => 'disk-offline' },
  online: { fields: ['disk'], operation: () => 'disk-online' },
  'encryption-slots': UNRECORDED,
  'encryption-change': { fields: [], answer: ['added_slots', 'removed_slots'], operation: ({ action }) => `encryption-${action}` },
  'class-define': { fields: ['name', 'code', 'compression', 'disks'] },
  'class-remove': { fields: ['name'] },
  'class-set': { fields: ['ino', 'name'] },
  'class-show': UNRECORDED,
  'class-search': UNRECORDED,
  'class-group': { fields: ['group', 'disks'], operation: () => 'disk-group' },
  'quota-set': { fields: ['ino', 'bytes', 'inodes'] },
  'quota-clear': { fields: ['ino'] },
  'quota-show': UNRECORDED,
  'quota-list': UNRECORDED,
  'lock-set': { fields: ['ino', 'lock'], answer: ['changed', 'unchanged', 'refused'], hasSteps: true },
  'lock-tree': STEP,
  'lock-show': UNRECORDED,
  'lock-pool': UNRECORDED,
  'lost-list': UNRECORDED,
  'lost-put-back': { fields: ['file', 'copy', 'unverified'], answer: ['bytes', 'verified_by'] },
  'lost-give-up': { fields: ['files'], answer: ['bytes'] },
  s3: { fields: ['settings'], operation: ({ settings }) => (settings === undefined ? 's3-disable' : 's3-enable') },
  console: { fields: ['settings'], operation: ({ settings }) => (settings === undefined ? 'console-disable' : 'console-enable') },
  'console-login': { fields: [] },
  'user-create': { fields: ['name', 'admin', 'policies', 'groups', 'uid', 'gid', 'reuseName'] },
  'user-set': { fields: ['name', 'admin', 'policies', 'groups', 'uid', 'gid', 'disabled'] },
  'user-list': UNRECORDED,
  'user-show': UNRECORDED,
  'user-delete': { fields: ['name'] },
  'group-create': { fields: ['name', 'policies', 'users'] },
  'group-add': { fields: ['name', 'users'] },
  'group-remove': { fields: ['name', 'users'] },
  'group-list': UNRECORDED,
  'group-show': UNRECORDED,
  'group-delete': { fields: ['name'] },
  'role-create': { fields: ['name', 'policies', 'trustUsers', 'trustGroups', 'sessionSecondsMax'] },
  'role-set': { fields: ['name', 'policies', 'trustUsers', 'trustGroups', 'sessionSecondsMax', 'untrustUsers', 'untrustGroups'] },
  'role-list': UNRECORDED,
  'role-show': UNRECORDED,
  'role-delete': { fields: ['name'] },
  // A document that is refused may be another file, given by mistake.
  'policy-create': { fields: ['name', 'replace'], answer: ['document'] },
  'policy-attach': { fields: ['policies', 'users', 'groups', 'roles'] },
  'policy-detach': { fields: ['policies', 'users', 'groups', 'roles'] },
  'policy-list': UNRECORDED,
  'policy-show': UNRECORDED,
  'policy-test': UNRECORDED,
  'policy-delete': { fields: ['name'] },
  'key-create': { fields: ['user', 'admin', 'policies', 'groups', 'uid', 'gid', 'reuseName', 'expires'], answer: ['access_key'] },
  'key-set': { fields: [], answer: ['access_key', 'user'], operation: ({ disabled }) => (disabled ? 'key-disable' : 'key-enable') },
  'key-rotate': { fields: ['graceSeconds', 'expires'], answer: ['access_key', 'user', 'old_key'] },
  'key-list': { fields: [], when: ({ after }) => after === '' },
  'key-delete': { fields: [], answer: ['access_key', 'user'] },
  'bucket-create': { fields: ['name', 'directory', 'owner', 'uid', 'gid', 'versioning'] },
  'bucket-set': { fields: ['name', 'owner', 'versioning', 'policy', 'private'] },
  'bucket-show': UNRECORDED,
  'bucket-list': UNRECORDED,
  'bucket-delete': { fields: ['name', 'keepFiles'] },
  'lifecycle-list': UNRECORDED,
  'lifecycle-show': UNRECORDED,
  // A document that is refused may be another file, given by mistake.
  'lifecycle-set': { fields: ['bucket', 'remove'], answer: ['rules'] },
  'lifecycle-run': { fields: ['bucket'], when: ({ dryRun }) => dryRun === undefined, hasSteps: true },
  'lifecycle-step': STEP,
  'upload-list': UNRECORDED,
  'upload-abort': { fields: ['bucket', 'key', 'id'] },
  'share-locate': UNRECORDED,
  share: { fields: ['bucket', 'key', 'seconds', 'user', 'endpoint'], answer: ['access_key', 'user'] },
  'version-locate': UNRECORDED,
  'version-list': { fields: ['bucket', 'key', 'below'], when: ({ after }) => after === undefined },
  'version-read': { fields: ['bucket', 'key', 'id'], when: ({ from }) => from === 0 },
  'version-restore': { fields: ['bucket', 'key', 'id'] },
  'version-delete': { fields: ['bucket', 'key', 'id', 'bypassGovernance'] },
  'snapshot-create': { fields: ['name'], answer: ['name'] },
  'snapshot-hold': { fields: ['name', 'until'] },
  'snapshot-schedule': { fields: ['counts'], when: ({ counts }) => counts !== undefined },
  'snapshot-list': UNRECORDED,
  'snapshot-diff': { fields: ['from', 'to'], hasSteps: true },
  'snapshot-restore': { fields: ['name', 'path', 'to', 'oldPermissions'], answer: ['state'], hasSteps: true },
  'snapshot-delete': { fields: ['name'], answer: ['state'], hasSteps: true },
  'snapshot-more': STEP,
};

/** Returns undefined for a request that is not recorded. */
export function ruleOf(request: ControlRequest): Rule | typeof STEP | undefined {
  const rule = RULES[request.verb] as Rule | typeof UNRECORDED | typeof STEP;
  if (rule === STEP) return rule;
  return rule === UNRECORDED || rule.when?.(request) === false ? undefined : rule;
}
