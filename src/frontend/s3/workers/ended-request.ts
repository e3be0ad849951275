/**
 * Carries the record of an ended request to the daemon. Without the names of its fields, it costs half as much to
 * serialise.
 */
import { shownIdentity, type EndedRequest } from '../api/audit.js';

type ValuesOf<Names extends readonly (keyof EndedRequest)[]> = {
  readonly [At in keyof Names]: EndedRequest[Names[At]];
};

/** The fields of an `EndedRequest` as an array. */
export type PackedRequest = ValuesOf<
  [
    ...['id', 'address', 'method', 'bucket', 'key', 'version', 'notes', 'claimedKeyId'],
    ...['status', 'error', 'complete', 'bytesIn', 'bytesOut', 'durationMs', 'userAgent'],
  ]
>;

export function packRequest(request: EndedRequest): PackedRequest {
  const { id, address, method, bucket, key, version, notes, claimedKeyId } = request;
  const { status, error, complete, bytesIn, bytesOut, durationMs, userAgent } = request;
  const shown = notes.identity === undefined ? notes : { ...notes, identity: shownIdentity(notes.identity) };
  return [
    id,
    address,
    method,
    bucket,
    key,
    version,
    shown,
    claimedKeyId,
    status,
    error,
    complete,
    bytesIn,
    bytesOut,
    durationMs,
    userAgent,
  ];
}

/**
 * The inverse of `packRequest`. The type of the result makes the compiler ask for every field, also for an optional
 * one.
 */
export function unpackRequest(packed: PackedRequest): EndedRequest & Record<keyof EndedRequest, unknown> {
  const [
    id,
    address,
    method,
    bucket,
    key,
    version,
    notes,
    claimedKeyId,
    status,
    error,
    complete,
    bytesIn,
    bytesOut,
    durationMs,
    userAgent,
  ] = packed;
  return {
    id,
    address,
    method,
    bucket,
    key,
    version,
    notes,
    claimedKeyId,
    status,
    error,
    complete,
    bytesIn,
    bytesOut,
    durationMs,
    userAgent,
  };
}
