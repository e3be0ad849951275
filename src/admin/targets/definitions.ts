/** Makes the definition of a target from a request and the present one. No setting is dropped in silence (I20). */
import * as v from 'valibot';
import { about, integer, text, texts } from '../../base/data/schemas.js';
import { isErrno, refuse } from '../../base/errors.js';
import { afterChange } from '../../base/values/change.js';
import { type TargetAccess, accessFields, natsUrl } from '../../copies/targets/access.js';
import { BACKLOG_DEFAULT, BACKLOG_MAX } from '../../copies/targets/limits.js';
import type { TargetService } from '../../copies/targets/target-service.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import type { Parsed } from '../api/operation.js';
import { replacementWarnings } from '../api/replacement.js';

/** The fields of the request that adds or replaces a target. */
export const addFields = {
  name: text,
  ...accessFields,
  buckets: about(
    'Only these buckets may use the target. With none, all may.',
    v.optional(v.pipe(texts, v.maxLength(1000))),
  ),
  backlog: about(
    `The most changes that wait for the target. The default is ${BACKLOG_DEFAULT}.`,
    v.optional(integer(1, BACKLOG_MAX)),
  ),
};

/** The fields of the request that changes single settings of a target. Null removes a setting. */
export const setFields = {
  name: text,
  kind: v.optional(accessFields.kind),
  url: v.optional(accessFields.url),
  token: v.nullish(accessFields.token),
  ca: v.nullish(accessFields.ca),
  batch: v.nullish(accessFields.batch),
  subject: v.nullish(accessFields.subject),
  jetstream: v.nullish(accessFields.jetstream),
  credentials: v.nullish(accessFields.credentials),
  buckets: v.nullish(addFields.buckets),
  backlog: v.nullish(addFields.backlog),
};

/** The complete settings of a target. */
export type Definition = Parsed<typeof addFields>;
type Present = NonNullable<ReturnType<TargetService['definitionOf']>>;

function serverOf(access: TargetAccess): string {
  if (access.kind === 'nats') return `${natsUrl(access).protocol}//${natsUrl(access).host}`;
  return access.kind === 'webhook' && URL.canParse(access.url) ? new URL(access.url).origin : access.url;
}

/**
 * Returns the definition of a target after a change of single settings.
 * @throws OperatingError EINVAL if another server would get the token
 */
export function withTargetChange({ row, access }: Present, change: Parsed<typeof setFields>): Definition {
  const old = access();
  const wanted = {
    name: row.name,
    kind: change.kind ?? old.kind,
    url: change.url ?? old.url,
    token: afterChange(old.token, change.token),
    ca: afterChange(old.ca, change.ca),
    batch: afterChange(old.batch, change.batch),
    subject: afterChange(old.subject, change.subject),
    jetstream: afterChange(old.jetstream, change.jetstream),
    credentials: afterChange(old.credentials, change.credentials),
    buckets: afterChange([...row.buckets], change.buckets),
    backlog: afterChange(row.backlogMax, change.backlog),
  };
  if (old.token !== undefined && change.token === undefined && serverOf(old) !== serverOf(wanted)) {
    refuse('EINVAL', 'the token is not passed on to another server', 'Give --token-file FILE, or --unset token-file.');
  }
  const getsProfile =
    wanted.kind === 's3' && change.url !== undefined && parseStoreAddress(change.url).profile !== undefined;
  if (getsProfile && wanted.credentials !== undefined) {
    refuse('EINVAL', "the target's own keys would take the place of the profile", 'Add --unset credentials.');
  }
  return wanted;
}

/** A replacement is the way to mend a target whose secrets are lost. */
function accessIfReadable({ access }: Present): TargetAccess | undefined {
  try {
    return access();
  } catch (thrown) {
    if (isErrno(thrown, 'ENOKEY') || isErrno(thrown, 'EIO')) return undefined;
    throw thrown;
  }
}

/**
 * Returns the definition that replaces the present one, with warnings. The list of buckets and a larger backlog stay.
 * So does what secures the connection, if the server is the same.
 */
export function replaced(present: Present, request: Definition): { wanted: Definition; warnings: string[] } {
  const { buckets, backlogMax } = present.row;
  const old = accessIfReadable(present);
  const isSameServer = old !== undefined && serverOf(old) === serverOf(request);
  const wanted = { ...request };
  const kept: string[] = [];
  const dropped: string[] = [];
  const decide = <K extends keyof Definition>(
    option: string,
    key: K,
    value: Definition[K],
    protects: boolean,
  ): void => {
    if (value === undefined || request[key] !== undefined) return;
    const list = protects ? kept : dropped;
    list.push(option);
    if (protects) wanted[key] = value;
  };
  if (buckets.length > 0) decide(`--bucket ${buckets.join()}`, 'buckets', [...buckets], true);
  if (backlogMax !== BACKLOG_DEFAULT) {
    decide(`--backlog ${backlogMax}`, 'backlog', backlogMax, backlogMax > BACKLOG_DEFAULT);
  }
  decide('--token-file', 'token', old?.token, isSameServer);
  decide('--ca', 'ca', old?.ca, isSameServer);
  decide('--jetstream', 'jetstream', old?.jetstream, isSameServer);
  decide("the store's keys", 'credentials', old?.credentials, isSameServer);
  decide('--batch', 'batch', old?.batch, false);
  decide('--subject', 'subject', old?.subject, false);
  return { wanted, warnings: replacementWarnings({ kept, dropped }, 'ostraka target set') };
}
