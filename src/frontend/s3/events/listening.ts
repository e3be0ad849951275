/**
 * MinIO's ListenBucketNotification and ListenNotification, which `mc watch` calls. The response is a line of JSON for
 * each event. Nothing is stored for a listener, so it gets only the events that occur while it is connected.
 */
import { Buffer } from 'node:buffer';
import { crashOnBug } from '../../../base/errors.js';
import type { Bucket } from '../../../engine/namespace/api/object-store.js';
import { type EventRow, isEventPattern, selects } from '../../../engine/namespace/api/outbox.js';
import type { SignerIdentity } from '../api/caller.js';
import type { S3Response } from '../api/exchange.js';
import { Keyring } from '../auth/keyring.js';
import { decideCall, demand } from '../calls/access.js';
import { readIntegerParameter, invalidArgument, notImplemented, type BucketCall, type S3Call } from '../calls/call.js';
import { findRequester } from '../calls/requester.js';
import { buildEventRecord } from './message.js';

/** A listener that falls this far behind is disconnected, so that it can tell that it has missed events. */
const BUFFERED_EVENTS_MAX = 10_000;
const EVENTS_AT_A_TIME = 256;
/**
 * The stream checks this often for new events, for a closed connection, and that the sender is still allowed to listen.
 */
const POLL_MS = 100;
const PING_SECONDS = 10;
const PING = Buffer.from('{"Records":null}\n');
const NOTHING = new Uint8Array(0);

/** The sender was authorised once, but its key, its user or its policies may have changed since. */
function mayStillListen(call: S3Call, keyring: Keyring, given: Bucket | undefined): boolean {
  const { store, request, clock } = call;
  const bucket = given && store.buckets.get(given.name);
  if (bucket?.directory !== given?.directory) return false;
  const id = request.identity?.session?.keyId ?? request.identity?.keyId;
  const token = request.headers.get('x-amz-security-token');
  let identity: SignerIdentity | undefined;
  try {
    identity = id === undefined ? undefined : keyring.find({ id, token }, clock.now().seconds).identity;
  } catch (error) {
    crashOnBug(error);
    return false;
  }
  const action = bucket === undefined ? 's3:ListenNotification' : 's3:ListenBucketNotification';
  return decideCall({ ...call, request: { ...request, identity } }, { action, bucket }).allowed;
}

async function listen(call: S3Call, bucket: Bucket | undefined): Promise<S3Response> {
  const { store, request, clock, region } = call;
  const { query, repeats = [] } = request;
  const events = [query.get('events') ?? '', ...repeats.flatMap(([name, value]) => (name === 'events' ? value : []))];
  const unknown = events.find((pattern) => !isEventPattern(pattern));
  if (unknown !== undefined) {
    throw invalidArgument('events', unknown.slice(0, 100), 'must name events, such as s3:ObjectCreated:*');
  }
  const filter = { events: [...new Set(events)], prefix: query.get('prefix') ?? '', suffix: query.get('suffix') ?? '' };
  const pingMs = 1000 * Math.min(readIntegerParameter(query, 'ping', 1) ?? PING_SECONDS, PING_SECONDS);
  const keyring = new Keyring(store.accounts);
  const heard: EventRow[] = [];
  const state = { hasMissed: false };
  // Only a user's own policies can allow it to listen to all buckets.
  const user = request.identity?.user;
  const ofUser = user === undefined ? 'public' : { uid: user.uid, gid: user.gid };
  const requester = bucket === undefined ? ofUser : findRequester(call, 's3:ListenBucketNotification', bucket, '');
  const hear = (event?: EventRow): void => {
    if (state.hasMissed || (event !== undefined && !selects(filter, event))) return;
    if (event !== undefined && heard.length < BUFFERED_EVENTS_MAX) heard.push(event);
    else state.hasMissed = true;
  };
  const stop = await store.outbox.listen(bucket, hear, requester);
  // A policy may deny a listener of all buckets the events of one.
  const isShown = (event: EventRow): boolean => {
    const own = bucket === undefined ? store.buckets.get(event.bucket) : undefined;
    const decision = own && decideCall(call, { action: 's3:ListenBucketNotification', bucket: own });
    return decision === undefined || decision.allowed || decision.by === 'default';
  };
  // The right to listen gives no right to read.
  const readable = (event: EventRow): EventRow => {
    const own = store.buckets.get(event.bucket);
    return own && decideCall(call, { action: 's3:GetObject', bucket: own, key: event.key }).allowed
      ? event
      : { ...event, metadata: undefined };
  };
  async function* lines(): AsyncGenerator<Uint8Array, void, undefined> {
    for (let sentMs = -Infinity; mayStillListen(call, keyring, bucket) && (heard.length > 0 || !state.hasMissed);) {
      const batch = heard.splice(0, EVENTS_AT_A_TIME).filter(isShown).map(readable);
      if (batch.length > 0) await store.settled();
      const text = batch
        .map((event) => `${JSON.stringify({ Records: [buildEventRecord(event, region, true)] })}\n`)
        .join('');
      let piece = NOTHING;
      if (text !== '') piece = Buffer.from(text);
      else if (clock.monotonicMs() - sentMs >= pingMs) piece = PING;
      if (piece.length > 0) sentMs = clock.monotonicMs();
      yield piece;
      if (heard.length === 0) await clock.sleep(POLL_MS);
      else await clock.yield();
    }
  }
  return {
    headers: { 'content-type': 'text/event-stream', 'cache-control': 'no-cache', 'x-accel-buffering': 'no' },
    content: lines(),
    isEndless: true,
    close: async () => stop(),
  };
}

export function listenToBucket(call: BucketCall): Promise<S3Response> {
  return listen(call, call.bucket);
}

export async function listenToAll(call: S3Call): Promise<S3Response> {
  demand(call, { action: 's3:ListenNotification' });
  if ((await call.others?.exist()) === true) {
    throw notImplemented('Listening to all buckets of a cluster with several partitions');
  }
  return listen(call, undefined);
}
