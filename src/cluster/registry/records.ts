/**
 * The values of the registry: a cluster's configuration, its nodes and its leaders. They are JSON. A reader ignores
 * fields that it does not know, so that nodes can be upgraded one at a time.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { integer, uuid } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import type { StoredValue } from '../api/key-value.js';
import { PARTITIONS_MAX } from '../../pool/config/limits.js';

/**
 * The versions of the configuration's format. A cluster gets the second version with its first partition in a further
 * etcd, and release 0.2.0 then refuses it.
 */
export const CONFIG_VERSION = { oneEtcd: 1, severalEtcds: 2 } as const;
export const NODES_MAX = 256;
export const LEASE_SECONDS = { min: 2, usual: 6, max: 300 } as const;

/** The configuration of a cluster. A node that rewrites this record keeps the fields that it does not know. */
export const configSchema = v.looseObject({
  version: integer(1),
  name: v.string(),
  partitions: integer(1, PARTITIONS_MAX),
  leaseSeconds: integer(LEASE_SECONDS.min, LEASE_SECONDS.max),
  encrypted: v.boolean(),
  /** When a recovery found no list of nodes, in a cluster that may have had older ones. It is in seconds since 1970. */
  nodesLostSeconds: v.optional(integer(0)),
  /** The key with which nodes authenticate each other. */
  secret: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)),
});

/** A machine that has joined. */
export const nodeSchema = v.object({
  id: uuid,
  zone: v.optional(v.string()),
  host: v.string(),
  port: integer(1, 65_535),
  /** The features of the release with which the node last joined or ran. */
  features: v.optional(v.array(v.string())),
});

/** A running node. Its lease holds the key. The record of an outdated node (releases.ts) may lack fields. */
export const aliveSchema = v.object({
  pid: integer(1),
  version: v.string(),
  /** The id of that lease. */
  lease: v.optional(v.pipe(v.string(), v.regex(/^-?\d+$/))),
  endpoint: v.nullable(v.string()),
  /** The partitions that the node is willing to lead, and of which it has a current replica. */
  upToDate: v.array(integer(0)),
  /** The partitions of which it has a replica, or is loading one. */
  replicas: v.optional(v.array(integer(0))),
  /** The disk of its replicas is full or read-only. */
  full: v.optional(v.boolean()),
  /** After a rollback of etcd: the stores have everything that the node's replicas hold. */
  halted: v.optional(v.boolean()),
  /** The optional features that the node's release has. */
  features: v.optional(v.array(v.string())),
});

/** The leader of a partition. The leader's lease holds the key. `pid` is null until the partition's daemon serves. */
export const leaderSchema = v.object({ node: v.string(), pid: v.nullable(integer(1)) });

/** The node that the operator has chosen to lead a partition. */
export const preferredSchema = v.object({ node: v.string() });

/** For each partition, the nodes that should hold its replicas. */
export const placementSchema = v.object({ holders: v.array(v.array(v.string())) });

/** The evidence that etcd has gone back in time: an entry that it lacks, and what had seen the entry. */
export const rollbackSchema = v.object({
  partition: integer(0),
  source: v.string(),
  position: integer(0),
  epoch: integer(0),
  /** Set instead of the entry if the first etcd lacks a change that a partition in a further one has made. */
  revision: v.optional(integer(0)),
});

export type RollbackRecord = v.InferOutput<typeof rollbackSchema>;
export type ClusterConfig = v.InferOutput<typeof configSchema>;
export type NodeRecord = v.InferOutput<typeof nodeSchema>;
export type AliveRecord = v.InferOutput<typeof aliveSchema>;
export type LeaderRecord = v.InferOutput<typeof leaderSchema>;

export function encodeRegistryRecord(record: object): Buffer {
  return Buffer.from(JSON.stringify(record));
}

/** The message never quotes the value, which may hold the secret. @throws OperatingError EBADMSG */
export function decodeRegistryRecord<Output>(
  schema: v.GenericSchema<unknown, Output>,
  { key, value }: StoredValue,
): Output {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), value.toString());
  if (parsed.success) return parsed.output;
  throw new OperatingError('EBADMSG', `the key ${key} in etcd is damaged, or a newer version of Ostraka wrote it`);
}
