/** The control requests of `ostraka user`, `group`, `role`, `policy` and `key`. The comment of each names its answer after an arrow. */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';

/** The largest uid or gid. The next value means "unchanged" to chown(2). */
export const OWNER_ID_MAX = 2 ** 32 - 2;
/** The last second of the year 9999. */
const SECONDS_MAX = 253_402_300_799;

export const ownerFields = { uid: v.optional(integer(0, OWNER_ID_MAX)), gid: v.optional(integer(0, OWNER_ID_MAX)) };
const name = v.string();
const after = v.string();
const id = v.string();
const names = v.optional(v.array(v.string()));
const flag = v.optional(v.boolean());
const seconds = v.optional(integer(0, SECONDS_MAX));
/** The policies and groups are added to those of an existing user, which keeps the omitted values. */
const userFields = { admin: flag, policies: names, groups: names, ...ownerFields };
const roleFields = { name, policies: names, trustUsers: names, trustGroups: names, sessionSecondsMax: v.optional(integer(0)) };
const attachmentFields = { policies: v.array(v.string()), users: names, groups: names, roles: names };

export const accountRequestSchemas = [
  /** → UserDetails, as for user-show, user-set and user-delete */
  v.strictObject({ verb: v.literal('user-create'), name, ...userFields, reuseName: flag }),
  /** → a Page of UserReport */
  v.strictObject({ verb: v.literal('user-list'), after }),
  v.strictObject({ verb: v.literal('user-show'), name }),
  v.strictObject({ verb: v.literal('user-set'), name, ...userFields, disabled: flag }),
  v.strictObject({ verb: v.literal('user-delete'), name }),
  /** → GroupDetails, as for the other requests on one group */
  v.strictObject({ verb: v.literal('group-create'), name, policies: names, users: names }),
  /** → a Page of GroupReport */
  v.strictObject({ verb: v.literal('group-list'), after }),
  v.strictObject({ verb: v.literal('group-show'), name }),
  v.strictObject({ verb: v.literal('group-delete'), name }),
  v.strictObject({ verb: v.literal('group-add'), name, users: names }),
  /** → { removed }. The group need not exist, because its row may have been lost. */
  v.strictObject({ verb: v.literal('group-remove'), name, users: names }),
  /** → RoleReport, as for the other requests on one role */
  v.strictObject({ verb: v.literal('role-create'), ...roleFields }),
  /** → a Page of RoleReport */
  v.strictObject({ verb: v.literal('role-list'), after }),
  v.strictObject({ verb: v.literal('role-show'), name }),
  v.strictObject({ verb: v.literal('role-set'), ...roleFields, untrustUsers: names, untrustGroups: names }),
  v.strictObject({ verb: v.literal('role-delete'), name }),
  /** → PolicyDetails, as for policy-show and policy-delete */
  v.strictObject({ verb: v.literal('policy-create'), name, document: v.string(), replace: flag }),
  /** → a Page of PolicyReport */
  v.strictObject({ verb: v.literal('policy-list'), after }),
  v.strictObject({ verb: v.literal('policy-show'), name }),
  v.strictObject({ verb: v.literal('policy-delete'), name }),
  /** → AttachmentReport, as for policy-detach */
  v.strictObject({ verb: v.literal('policy-attach'), ...attachmentFields }),
  v.strictObject({ verb: v.literal('policy-detach'), ...attachmentFields }),
  /** Creates an access key, and its user if that is new. `expires` is in seconds since 1970. → NewKeyReport */
  v.strictObject({ verb: v.literal('key-create'), user: name, ...userFields, reuseName: flag, expires: seconds }),
  /** → a Page of KeyReport */
  v.strictObject({ verb: v.literal('key-list'), after }),
  /** → KeyReport, as for key-delete */
  v.strictObject({ verb: v.literal('key-set'), id, disabled: v.boolean() }),
  v.strictObject({ verb: v.literal('key-delete'), id }),
  /** Creates a key for the same user, and lets the old one expire. → RotationReport */
  v.strictObject({ verb: v.literal('key-rotate'), id, graceSeconds: integer(0), expires: seconds }),
] as const;

type AnyAccountRequest = v.InferOutput<(typeof accountRequestSchemas)[number]>;
export type AccountRequest<Verb extends string = string> = Extract<AnyAccountRequest, { verb: Verb }>;
export type UserChange = Pick<AccountRequest<'user-set'>, keyof typeof userFields | 'disabled'>;

const VERBS: ReadonlySet<string> = new Set(accountRequestSchemas.map(({ entries }) => entries.verb.literal));

export const isAccountRequest = (request: { readonly verb: string }): request is AccountRequest => VERBS.has(request.verb);
