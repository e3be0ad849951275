/**
 * The rows of the outbox: targets, their queues, the state of replicated versions, and the changes whose events are
 * still to come.
 */
import * as v from 'valibot';
import { ByteWriter } from '../../../base/data/bytes.js';
import { count, flag, type Infer, text, texts } from '../../../base/data/schemas.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { getMap, putMap } from './bucket-rows.js';
import { TABLES } from './tables.js';
import { decodeJson, decodeRow, encodeJson } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(512);

export const TARGET_KINDS = ['webhook', 'nats', 's3'] as const;

const lacksSchema = v.array(v.picklist(['deletions', 'locks', 'tags']));
/** What a target has not taken with a copy. */
export type Lack = Infer<typeof lacksSchema>[number];

const targetSchema = v.looseObject({
  name: text,
  kind: v.picklist(TARGET_KINDS),
  /** The target's address. It holds no secret, so for a webhook or NATS it is only a part of the URL. */
  address: text,
  /** The sealed JSON of everything that is needed to connect. */
  access: text,
  /** The bucket at an S3 target. */
  destination: v.optional(text),
  /** The buckets that may use the target. An empty list allows all. */
  buckets: texts,
  backlogMax: count,
  /** The copies that were made in another generation do not count. */
  generation: text,
  /**
   * Versions that have arrived as copies are sent too if their ids are below this, because the operator has asked for
   * everything.
   */
  refillBelow: v.optional(count),
  /** The changes that found the queue full. */
  dropped: count,
  /** The versions that could not be replicated, and the latest reason. */
  failed: count,
  lastRefusal: v.optional(text),
  /** What some copies lack. */
  lacks: v.optional(lacksSchema),
  /**
   * The progress of a search of the bucket for versions that lack a copy, while one runs. A new search has a new serial
   * number.
   */
  scan: v.optional(
    v.object({ serial: count, after: text, afterVersion: v.optional(count), ofRemovals: v.optional(flag) }),
  ),
});
export type TargetRow = Pick<Infer<typeof targetSchema>, keyof typeof targetSchema.entries>;

export const targetKey = (name: string): Buffer => startKey(TABLES.target).restText(name).end();
export const encodeTarget = (row: TargetRow): Buffer => encodeJson(row);
export const decodeTarget = ({ value }: Row): TargetRow => decodeJson(value, 'target', targetSchema);

/** One change of a key. */
export interface EventRow {
  /** The name of the event, such as "ObjectCreated:Put". */
  readonly name: string;
  readonly bucket: string;
  readonly directory: number;
  readonly owner: string;
  /** The object's key. It is ordinary text, unlike the keys in other rows. */
  readonly key: string;
  /** The id of the version. Undefined in a bucket without versioning. */
  readonly version: number | undefined;
  /** The ETag is empty if the change removes something. */
  readonly size: number;
  readonly etag: string;
  readonly timeMs: number;
  /** The sequence number. It increases with each event of a pool, also across a recovery. */
  readonly sequence: number;
  /** The id of the rule that has selected the event. */
  readonly rule: string;
  /**
   * The user who has made the change. This field and the next two are empty unless an S3 request has made the change.
   */
  readonly user: string;
  readonly address: string;
  readonly requestId: string;
  /** The metadata of a created object. A row has it only with the feature `event-metadata`. */
  readonly metadata?: readonly (readonly [string, string])[] | undefined;
}

/** The key of an event in a target's queue. */
export const queuedKey = (target: string, number: number): Buffer =>
  startKey(TABLES.queued).text(target).number(number).end();
export const queuedRange = (target: string, limit: number, reverse = false): IndexRange =>
  startKey(TABLES.queued).text(target).range(limit, reverse);

export function parseQueuedKey(key: Uint8Array): { target: string; number: number } {
  const reader = new KeyReader(key);
  return { target: reader.text(), number: reader.number() };
}

export function encodeEvent(event: EventRow): Buffer {
  writer
    .reset()
    .u8(VERSION)
    .text(event.name)
    .text(event.bucket)
    .varint(event.directory)
    .text(event.owner)
    .text(event.key);
  writer.varint((event.version ?? -1) + 1).varint(event.size);
  writer.text(event.etag).varint(event.timeMs).varint(event.sequence);
  writer.text(event.rule).text(event.user).text(event.address).text(event.requestId);
  return (event.metadata === undefined ? writer : putMap(writer, new Map(event.metadata))).copy();
}

/** @throws DecodeError */
export function decodeEvent({ value }: Row): EventRow {
  const versionOf = (stored: number): number | undefined => (stored === 0 ? undefined : stored - 1);
  return decodeRow(value, 'event', (reader) => ({
    name: reader.text(),
    bucket: reader.text(),
    directory: reader.varint(),
    owner: reader.text(),
    key: reader.text(),
    version: versionOf(reader.varint()),
    size: reader.varint(),
    etag: reader.text(),
    timeMs: reader.varint(),
    sequence: reader.varint(),
    rule: reader.text(),
    user: reader.text(),
    address: reader.text(),
    requestId: reader.text(),
    ...(reader.remaining > 0 && { metadata: [...getMap(reader)] }),
  }));
}

const copySchema = v.object({
  target: text,
  generation: text,
  state: v.picklist(['pending', 'completed', 'failed']),
  /** Counts the changes of the version's tags and lock. */
  revision: count,
  /** The id of the copy, once there is one. It is empty at a target without versioning. */
  id: v.optional(text),
  lacks: v.optional(lacksSchema),
});
const replicationSchema = v.object({ isReplica: flag, copies: v.array(copySchema) });
/** The state of a version's copy at one replication target. */
export type CopyState = Infer<typeof copySchema>;
/** Where a version has come from, and where it goes. */
export type ReplicationRow = Infer<typeof replicationSchema>;

/** Stands for a version in the row of a key that has lost its current version, and has no new delete marker to send. */
export const REMOVAL = Number.MAX_SAFE_INTEGER - 1;

/**
 * Returns the key of a version's `ReplicationRow`.
 * @param key has one character for each byte
 */
export const replicationKey = (bucket: number, key: string, version: number): Buffer =>
  startKey(TABLES.replication).number(bucket).text(key).number(version).end();
export const replicationRange = (bucket: number, limit: number): IndexRange =>
  startKey(TABLES.replication).number(bucket).range(limit);

export function parseReplicationKey(key: Uint8Array): { key: string; version: number } {
  const reader = new KeyReader(key);
  reader.number();
  return { key: reader.text(), version: reader.number() };
}

export const encodeReplication = (row: ReplicationRow): Buffer => encodeJson(row);
export const decodeReplication = ({ value }: Pick<Row, 'value'>): ReplicationRow =>
  decodeJson(value, 'replication', replicationSchema);

/** The row of a file that has changed since its last event. Its value is 0. */
export const unannouncedKey = (ino: number): Buffer => startKey(TABLES.unannounced).number(ino).end();

/** A path in a bucket. The names have one character for each byte. */
const placeSchema = v.object({ bucket: count, names: texts });
const walkSchema = v.object({
  /**
   * The walk's serial number. It comes from the counter of inode numbers, so files with a greater number are newer than
   * the walk.
   */
  serial: count,
  directory: count,
  /** Where the directory was before it was moved, if that was in a bucket. */
  from: v.optional(placeSchema),
  /** With this, nothing was moved, and the walk searches the names of these files. */
  files: v.optional(v.array(count)),
  /** The least path below the directory that is still to be visited. */
  next: text,
});
/** A directory whose keys still need events. */
export type EventWalkRow = Infer<typeof walkSchema>;

export const eventWalkKey = (serial: number): Buffer => startKey(TABLES.eventWalk).number(serial).end();
export const encodeEventWalk = (row: EventWalkRow): Buffer => encodeJson(row);
export const decodeEventWalk = ({ value }: Row): EventWalkRow => decodeJson(value, 'event walk', walkSchema);
