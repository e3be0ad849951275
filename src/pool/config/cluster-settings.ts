/**
 * The part of a pool's definition that makes the pool a partition of a cluster, and the paths that belong to it on a
 * node.
 */
import { join } from 'node:path';
import * as v from 'valibot';
import { integer, uuid } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { etcdSettingsSchema } from './etcd-settings.js';
import type { Folders } from './folders.js';

const nodeSettingsSchema = v.strictObject({
  name: v.string(),
  /** Tells this machine from another that has joined under the same name. */
  id: uuid,
  /** The local address on which the node accepts its peers. */
  listen: v.strictObject({ host: v.string(), port: integer(1, 65_535) }),
});

export const clusterSettingsSchema = v.strictObject({
  name: v.string(),
  partition: integer(0),
  etcd: etcdSettingsSchema,
  node: nodeSettingsSchema,
});

export type ClusterSettings = v.InferOutput<typeof clusterSettingsSchema>;

/**
 * Returns the directories of a partition's daemon. Only its sockets are elsewhere, because the node answers on the
 * pool's usual one.
 */
export function partitionFolders(folders: Folders): Folders {
  return { ...folders, run: join(folders.run, 'led') };
}

/**
 * Returns the socket on which a partition's daemon offers a service to the node.
 * @param folders from `partitionFolders`
 */
export function serviceSocket({ run }: Folders, pool: string, service: string): string {
  return join(run, service === 'control' ? `${pool}.sock` : `${pool}.${service}`);
}

/** The error for a command that would open a partition by itself. Only a node may do that. */
export function nodeNotRunning(pool: string, { name, etcd }: ClusterSettings): OperatingError {
  const what = pool === name ? `pool "${pool}" is a cluster` : `pool "${pool}" is a partition of cluster "${name}"`;
  // Only a host follows a file of etcd's members. Its supervisor starts the node.
  const start = etcd.membersFile === undefined ? 'serve' : 'cluster start';
  return new OperatingError('ENOTCONN', `${what}, and this machine's node is not running`, {
    hint: `Start it with: ostraka ${start} ${name}`,
  });
}
