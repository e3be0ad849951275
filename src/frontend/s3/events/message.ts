/** Writes an event in the JSON of Amazon S3, for targets and for listeners. */
import { Buffer } from 'node:buffer';
import { percentEncodePath } from '../../../base/values/percent-encoding.js';
import type { EventRow } from '../../../engine/namespace/api/outbox.js';
import { versionIdText } from '../../../engine/namespace/api/version-ids.js';
import { metadataHeaders } from '../calls/metadata.js';

/** Names the maker of a change that no S3 request has made. */
function principalOf({ user, name }: EventRow): string {
  return user || (name.startsWith('Lifecycle') ? 'ostraka:lifecycle' : 'ostraka:local');
}

/** The number that orders the events of a key. */
export const eventSequencer = ({ sequence }: EventRow): string => sequence.toString(16).toUpperCase().padStart(16, '0');

/** MinIO adds these fields to Amazon's. It capitalises the names of user metadata, as Go does with headers. */
function metadataOf({ key, metadata }: EventRow): object | undefined {
  if (metadata === undefined) return undefined;
  const userMetadata: Record<string, string> = {};
  for (const [name, value] of Object.entries(metadataHeaders({ key, metadata: new Map(metadata) }))) {
    if (typeof value === 'string') {
      userMetadata[name.startsWith('x-amz-') ? name.replace(/(^|-)[a-z]/g, (start) => start.toUpperCase()) : name] =
        Buffer.from(value, 'latin1').toString();
    }
  }
  return { contentType: userMetadata['content-type'], userMetadata };
}

/**
 * Returns one element of an event message's `Records`.
 * @param forMinio a listener gets MinIO's form, in which the name has the prefix "s3:" and the key is not encoded
 */
export function buildEventRecord(event: EventRow, region: string, forMinio = false): object {
  const { name, bucket, key, version, size, etag } = event;
  return {
    eventVersion: /^Object(Created|Removed)/.test(name) ? '2.1' : '2.3',
    eventSource: 'aws:s3',
    awsRegion: region,
    eventTime: new Date(event.timeMs).toISOString(),
    eventName: forMinio ? `s3:${name}` : name,
    userIdentity: { principalId: principalOf(event) },
    requestParameters: { sourceIPAddress: event.address },
    responseElements: { 'x-amz-request-id': event.requestId, 'x-amz-id-2': '' },
    s3: {
      s3SchemaVersion: '1.0',
      configurationId: event.rule,
      bucket: { name: bucket, ownerIdentity: { principalId: event.owner }, arn: `arn:aws:s3:::${bucket}` },
      object: {
        key: forMinio ? key : percentEncodePath(key).replaceAll('%20', '+'),
        size: etag === '' ? undefined : size,
        eTag: etag || undefined,
        ...metadataOf(event),
        versionId: version === undefined ? undefined : versionIdText(version),
        sequencer: eventSequencer(event),
      },
    },
  };
}

/**
 * Returns the JSON message for some events. Programs that were written for MinIO read `EventName` and `Key`, which only
 * a message with one event has.
 */
export function buildEventMessage(events: readonly EventRow[], region: string): string {
  const only = events.length === 1 ? events[0] : undefined;
  const Records = events.map((event) => buildEventRecord(event, region));
  return JSON.stringify({ EventName: only && `s3:${only.name}`, Key: only && `${only.bucket}/${only.key}`, Records });
}
