/** Gathers what the audit log records of one request, from its arrival to its end. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../../base/async/clock.js';
import type { EndedRequest } from '../api/audit.js';
import type { RequestNotes } from '../api/caller.js';
import type { S3Response } from '../api/exchange.js';
import type { S3Error } from '../protocol/errors.js';
import type { RequestUri } from '../protocol/request-uri.js';
import type { HttpRequestReader } from './incoming.js';
import type { HttpResponseWriter } from './outgoing.js';

function claimedKeyId(authorization: string | undefined, target: RequestUri | undefined): string | undefined {
  if (authorization !== undefined) return /(?:^AWS |Credential=)(\w+)[:/]/.exec(authorization)?.[1];
  return (target?.query.get('X-Amz-Credential') ?? target?.query.get('AWSAccessKeyId'))?.split('/', 1)[0];
}

/** Describes bytes that Node's parser has refused. */
export function unparsableRequest(
  id: string,
  address: string,
  { status, s3Code }: S3Error,
  complete: boolean,
): EndedRequest {
  const unknown = { method: '', bucket: '', key: '', version: undefined, userAgent: undefined, notes: {} };
  return { id, address, ...unknown, status, error: s3Code, complete, bytesIn: 0, bytesOut: 0, durationMs: 0 };
}

export class RequestRecord {
  readonly notes: RequestNotes = {};
  /** The parsed URL. It stays undefined if the URL is invalid. */
  target: RequestUri | undefined;
  /** The code of the S3 error. */
  error: string | undefined;
  readonly #startedMs: number;

  constructor(
    private readonly id: string,
    private readonly request: IncomingMessage,
    private readonly response: ServerResponse,
    private readonly clock: Clock,
  ) {
    this.notes.id = id;
    this.#startedMs = clock.monotonicMs();
  }

  ended(
    address: string,
    incoming: HttpRequestReader,
    outgoing: HttpResponseWriter,
    answer: S3Response | undefined,
  ): EndedRequest {
    const { target } = this;
    const answered = answer?.headers?.['x-amz-version-id'];
    return {
      id: this.id,
      address,
      method: this.request.method ?? '',
      bucket: target?.bucket ?? '',
      key: target?.key ?? '',
      version: typeof answered === 'string' ? answered : target?.query.get('versionId'),
      notes: this.notes,
      claimedKeyId:
        this.notes.identity === undefined
          ? (this.notes.claimedKeyId ?? claimedKeyId(incoming.headers.get('authorization'), target))
          : undefined,
      status: this.response.statusCode,
      error: this.error,
      complete: outgoing.complete,
      bytesIn: incoming.readBytes,
      bytesOut: outgoing.sentBytes,
      durationMs: this.clock.monotonicMs() - this.#startedMs,
      userAgent: incoming.headers.get('user-agent'),
    };
  }
}
