/** Presents a request to a `HttpApplication`, and notes what the audit log is to record of it. */
import { percentEncode } from '../../../base/values/percent-encoding.js';
import type { RequestPeer, SignerIdentity } from '../api/caller.js';
import type { S3Handler, S3Response } from '../api/exchange.js';
import type { ScreenedRequest, ApplicationRequest } from '../api/application.js';
import { VerifiedBody, type BodyResources } from '../body/verified-body.js';
import { asS3Error, S3Error } from '../protocol/errors.js';
import { parseRequestUri } from '../protocol/request-uri.js';
import type { HttpRequestReader } from './incoming.js';
import type { RequestRecord } from './request-record.js';
import type { Ticket } from './ticket.js';

interface RequestFields {
  readonly method: string;
  readonly url: string;
  readonly client: RequestPeer;
  readonly incoming: HttpRequestReader;
  readonly ticket: Ticket;
  readonly record: RequestRecord;
  readonly handler: S3Handler;
  readonly resources: BodyResources;
  readonly nowSeconds: number;
  /** Tells a cluster's router who has sent the request. */
  readonly signed: ((sender: string) => void) | undefined;
}

/** Returns the view of a request without its body, which is enough to admit or refuse it. */
export function screenedRequest(
  parts: Pick<RequestFields, 'method' | 'url' | 'client' | 'incoming' | 'ticket' | 'signed'>,
): ScreenedRequest {
  const { method, url, client, incoming, ticket, signed } = parts;
  return {
    method,
    url,
    client,
    headers: incoming.headers,
    admit: async (sender) => {
      if (sender !== undefined) signed?.(sender);
      // Only an upload competes for the slots of large requests.
      await ticket.admit(
        sender,
        { method: method === 'PUT' ? method : 'GET', key: url, query: new Map() },
        incoming.length,
      );
    },
    refuse: async () => void (await ticket.refuse(new S3Error('AccessDenied'))),
  };
}

export function applicationRequest(parts: RequestFields): ApplicationRequest {
  const { incoming, record } = parts;
  return {
    ...screenedRequest(parts),
    bodyBytes: incoming.length,
    next: () => incoming.next(),
    interrupt: () => incoming.interrupt(),
    record: ({ operation, identity, failed, claimedKeyId, denied }) => {
      Object.assign(record.notes, {
        operation,
        identity,
        claimedKeyId,
        tokenUser: denied?.user,
        refusal: denied?.reason,
      });
      if (denied !== undefined) parts.ticket.distrust();
      if (failed) record.error = 'AccessDenied';
    },
    runS3: (identity, target) =>
      runS3(parts, identity, target).catch((thrown: unknown) => {
        const error = asS3Error(thrown);
        record.error = error.s3Code;
        throw error;
      }),
  };
}

async function runS3(parts: RequestFields, identity: SignerIdentity, path: string): Promise<S3Response> {
  const { method, client, incoming, ticket, record, handler, resources, nowSeconds } = parts;
  record.target = parseRequestUri(path, '', undefined);
  const { bucket, key, query, repeats } = record.target;
  const { headers } = incoming;
  const { notes } = record;
  notes.identity = identity;
  parts.signed?.(identity.keyId);
  await ticket.admit(identity.keyId, { method, key, query }, incoming.length);
  // Policies see what the holder of the secret could have sent.
  const signature = { version: 'AWS4-HMAC-SHA256', type: 'REST-HEADER', seconds: nowSeconds } as const;
  const body = new VerifiedBody(resources, incoming, headers);
  return handler({
    method,
    bucket,
    key,
    query,
    repeats,
    headers,
    bucketUrl: `/${percentEncode(bucket)}`,
    identity,
    signature,
    client,
    notes,
    body,
  });
}
