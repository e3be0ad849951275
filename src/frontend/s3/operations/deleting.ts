/** DeleteObject and DeleteObjects. */
import { versionIdText } from '../../../engine/namespace/api/version-ids.js';
import { isPrivateAcl } from '../access/acl.js';
import { AUTHORISING_MS_AT_A_TIME } from '../access/limits.js';
import type { S3Response } from '../api/exchange.js';
import { accessDenied, bypassesGovernance, demandOnObject, type ObjectName } from '../calls/access.js';
import { invalidArgument, type BucketCall } from '../calls/call.js';
import { DELETES_AT_A_TIME, PAGE_ITEMS_MAX } from '../calls/limits.js';
import { describeEventCause, causeOfReplicable } from '../events/cause.js';
import { asS3Error, S3Error } from '../protocol/errors.js';
import { storedObjectKey } from '../protocol/leading-slashes.js';
import { XML_BYTES_MAX } from '../protocol/limits.js';
import { element, group, readXml, xmlDocument } from '../protocol/xml.js';
import {
  DELETE_MARKER,
  namedVersion,
  parseObjectName,
  ownId,
  shownVersion,
  VERSION_ID,
  parseRequestedVersion,
} from '../versions/naming.js';
import { DELETE_CONDITIONS, deleteCondition, permitConditions } from './conditions.js';
import { deleteAllVersions, isForced } from './forced-deletion.js';
import { withRequester } from '../calls/requester.js';

export async function deleteObject(call: BucketCall): Promise<S3Response> {
  const { store, request } = call;
  const name = parseObjectName(call);
  const { bucket, key, version } = name;
  const precondition = deleteCondition(request.headers, key);
  if (version === undefined && !DELETE_CONDITIONS.some((each) => request.headers.has(each)) && isForced(call)) {
    return deleteAllVersions(call).then(() => ({ status: 204 }));
  }
  const cause = await causeOfReplicable(call, 's3:ReplicateDelete');
  const { marker } = await store.delete(bucket, key, {
    version,
    precondition,
    cause,
    bypassGovernance: bypassesGovernance(call, name),
  });
  const headers = {
    [VERSION_ID]: shownVersion(bucket, marker ?? version),
    [DELETE_MARKER]: marker === undefined ? undefined : 'true',
  };
  return { status: 204, headers };
}

/** The elements that hold a condition, and the headers that mean the same in DeleteObject. */
const CONDITIONS = {
  ETag: 'if-match',
  Size: 'x-amz-if-match-size',
  LastModifiedTime: 'x-amz-if-match-last-modified-time',
};

interface Deletion {
  readonly key: string;
  readonly versionId: string | undefined;
  readonly conditions: ReadonlyMap<string, string>;
}

async function readDeletions({ request, clock }: BucketCall): Promise<{ deletions: Deletion[]; quiet: boolean }> {
  const document = await readXml(await request.body.buffer(XML_BYTES_MAX), 'Delete', clock);
  const objects = document.only('Object', 'Quiet').all('Object');
  if (objects.length === 0 || objects.length > PAGE_ITEMS_MAX) {
    throw new S3Error('MalformedXML', `A request deletes 1 to ${PAGE_ITEMS_MAX} keys.`);
  }
  const deletions = objects.map((object) => {
    object.only('Key', 'VersionId', ...Object.keys(CONDITIONS));
    const conditions = new Map<string, string>();
    for (const [name, header] of Object.entries(CONDITIONS)) {
      const text = object.optional(name)?.text;
      if (text !== undefined) conditions.set(header, text.trim());
    }
    const key = storedObjectKey(object.required('Key').text, request.compat);
    return { key, versionId: object.optional('VersionId')?.text || undefined, conditions };
  });
  return { deletions, quiet: /^\s*(true|1)\s*$/i.test(document.optional('Quiet')?.text ?? '') };
}

/** A deletion that is authorised, or the reason why it is not. */
type Permitted = (ObjectName & { readonly bypassGovernance: boolean }) | S3Error;

async function permit(call: BucketCall, { key, versionId, conditions }: Deletion): Promise<Permitted> {
  try {
    if (key === '') throw invalidArgument('Key', key, 'must not be empty');
    const id = await ownId(call.store, call.bucket, key, versionId);
    const bucket = withRequester(call, 's3:DeleteObject', call.bucket, key);
    const name = { bucket, key, version: namedVersion(id) };
    await demandOnObject(call, name.version === undefined ? 's3:DeleteObject' : 's3:DeleteObjectVersion', name);
    await permitConditions(call, name, conditions);
    return {
      ...name,
      version: parseRequestedVersion(call.bucket, id),
      bypassGovernance: bypassesGovernance(call, name),
    };
  } catch (error) {
    return asS3Error(error);
  }
}

/** Returns the elements that describe a delete marker, or the error. */
async function attempt(
  call: BucketCall,
  { conditions, versionId }: Deletion,
  permitted: Permitted,
): Promise<string | S3Error> {
  if (permitted instanceof S3Error) return permitted;
  const { bucket, key, version, bypassGovernance } = permitted;
  try {
    const options = {
      version,
      precondition: deleteCondition(conditions, key),
      bypassGovernance,
      cause: describeEventCause(call),
    };
    const { marker } = await call.store.delete(bucket, key, options);
    return marker === undefined
      ? ''
      : element('DeleteMarker', true) + element('DeleteMarkerVersionId', versionId ?? versionIdText(marker));
  } catch (error) {
    return asS3Error(error);
  }
}

export async function deleteObjects(call: BucketCall): Promise<S3Response> {
  const { authoriser, bucket, clock, request } = call;
  const { policy, acl } = authoriser.rulesOf(bucket);
  // Every key would be refused, so the body is not worth reading.
  if (request.identity === undefined && policy === undefined && isPrivateAcl(acl)) {
    throw accessDenied(call, 'the bucket is private');
  }
  const { deletions, quiet } = await readDeletions(call);
  const checked: [Deletion, Permitted][] = [];
  let startMs = clock.monotonicMs();
  for (const deletion of deletions) {
    checked.push([deletion, await permit(call, deletion)]);
    if (clock.monotonicMs() - startMs < AUTHORISING_MS_AT_A_TIME) continue;
    await clock.yield();
    startMs = clock.monotonicMs();
  }
  const outcomes: (string | S3Error)[] = [];
  for (let at = 0; at < checked.length; at += DELETES_AT_A_TIME) {
    outcomes.push(
      ...(await Promise.all(checked.slice(at, at + DELETES_AT_A_TIME).map((each) => attempt(call, ...each)))),
    );
  }
  request.notes.deletions = deletions.map(({ key, versionId }, at) => {
    const outcome = outcomes[at];
    return { key, version: versionId, error: outcome instanceof S3Error ? outcome.s3Code : undefined };
  });
  // A request that may delete none of its keys is refused like any other.
  if (checked.every(([, each]) => each instanceof S3Error && each.s3Code === 'AccessDenied')) {
    throw new S3Error('AccessDenied');
  }
  const results = deletions.map(({ key, versionId }, at) => {
    const name = element('Key', key) + element('VersionId', versionId);
    const outcome = outcomes[at] ?? '';
    if (outcome instanceof S3Error) {
      return group('Error', name, element('Code', outcome.s3Code), element('Message', outcome.message));
    }
    return quiet ? '' : group('Deleted', name, outcome);
  });
  return { xml: xmlDocument('DeleteResult', ...results) };
}
