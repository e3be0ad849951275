/** DeleteObject and DeleteObjects. */
import { versionIdText } from '../../../namespace/api/version-ids.js';
import type { S3Response } from '../api/exchange.js';
import { bypassesGovernance } from '../calls/access.js';
import { invalidArgument, type BucketCall } from '../calls/call.js';
import { DELETES_AT_A_TIME, PAGE_ITEMS_MAX } from '../calls/limits.js';
import { asS3Error, S3Error } from '../protocol/errors.js';
import { XML_BYTES_MAX } from '../protocol/limits.js';
import { element, group, readXml, xmlDocument } from '../protocol/xml.js';
import { DELETE_MARKER, objectNameOf, shownVersion, VERSION_ID, versionOf } from '../versions/naming.js';
import { deleteCondition } from './conditions.js';

export async function deleteObject(call: BucketCall): Promise<S3Response> {
  const { store, request } = call;
  const { bucket, key, version } = objectNameOf(call);
  const precondition = deleteCondition(request.headers, key);
  const { marker } = await store.delete(bucket, key, { version, precondition, bypassGovernance: bypassesGovernance(request, bucket) });
  const headers = { [VERSION_ID]: shownVersion(bucket, marker ?? version), [DELETE_MARKER]: marker === undefined ? undefined : 'true' };
  return { status: 204, headers };
}

/** The elements that hold a condition, and the headers that mean the same in DeleteObject. */
const CONDITIONS = { ETag: 'if-match', Size: 'x-amz-if-match-size', LastModifiedTime: 'x-amz-if-match-last-modified-time' };

interface Deletion {
  readonly key: string;
  readonly versionId: string | undefined;
  readonly conditions: ReadonlyMap<string, string>;
}

async function readDeletions({ request, clock }: BucketCall): Promise<{ deletions: Deletion[]; quiet: boolean }> {
  const document = await readXml(await request.body.buffer(XML_BYTES_MAX), 'Delete', clock);
  const objects = document.only('Object', 'Quiet').all('Object');
  if (objects.length === 0 || objects.length > PAGE_ITEMS_MAX)
    throw new S3Error('MalformedXML', `A request deletes 1 to ${PAGE_ITEMS_MAX} keys.`);
  const deletions = objects.map((object) => {
    object.only('Key', 'VersionId', ...Object.keys(CONDITIONS));
    const conditions = new Map<string, string>();
    for (const [name, header] of Object.entries(CONDITIONS)) {
      const text = object.optional(name)?.text;
      if (text !== undefined) conditions.set(header, text.trim());
    }
    return { key: object.required('Key').text, versionId: object.optional('VersionId')?.text || undefined, conditions };
  });
  return { deletions, quiet: /^\s*(true|1)\s*$/i.test(document.optional('Quiet')?.text ?? '') };
}

export async function deleteObjects(call: BucketCall): Promise<S3Response> {
  const { deletions, quiet } = await readDeletions(call);
  const { store, bucket, request } = call;
  const bypassGovernance = bypassesGovernance(request, bucket);
  const attempt = async ({ key, versionId, conditions }: Deletion): Promise<string> => {
    const name = element('Key', key) + element('VersionId', versionId);
    try {
      if (key === '') throw invalidArgument('Key', key, 'must not be empty');
      const version = versionOf(bucket, versionId);
      const { marker } = await store.delete(bucket, key, { version, precondition: deleteCondition(conditions, key), bypassGovernance });
      const markerXml = marker === undefined ? '' : element('DeleteMarker', true) + element('DeleteMarkerVersionId', versionIdText(marker));
      return quiet ? '' : group('Deleted', name, markerXml);
    } catch (error) {
      const { s3Code, message } = asS3Error(error);
      return group('Error', name, element('Code', s3Code), element('Message', message));
    }
  };
  const results: string[] = [];
  for (let at = 0; at < deletions.length; at += DELETES_AT_A_TIME)
    results.push(...(await Promise.all(deletions.slice(at, at + DELETES_AT_A_TIME).map(attempt))));
  return { xml: xmlDocument('DeleteResult', ...results) };
}
