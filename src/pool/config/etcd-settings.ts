/** How a machine reaches a cluster's etcd. Secrets stay in files, of which only the paths are stored. */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import { ETCD_CALL_MS } from './limits.js';

/** The time limit of a write. A shorter one would end before etcd's own. */
export const ETCD_TIMEOUT_SECONDS = { usual: ETCD_CALL_MS / 1000, max: 300 } as const;

export const etcdSettingsSchema = v.strictObject({
  endpoints: v.pipe(v.array(v.string()), v.minLength(1)),
  /** The URLs in this file, one on each line, replace `endpoints`. A running client follows it. */
  membersFile: v.optional(v.string()),
  caFile: v.optional(v.string()),
  certFile: v.optional(v.string()),
  keyFile: v.optional(v.string()),
  user: v.optional(v.string()),
  passwordFile: v.optional(v.string()),
  timeoutSeconds: v.optional(integer(ETCD_TIMEOUT_SECONDS.usual, ETCD_TIMEOUT_SECONDS.max)),
});

export type EtcdSettings = v.InferOutput<typeof etcdSettingsSchema>;

/** Returns the factor by which the operator has stretched all time limits of etcd, for a slow link. */
export function timeoutFactor({ timeoutSeconds = ETCD_TIMEOUT_SECONDS.usual }: EtcdSettings): number {
  return timeoutSeconds / ETCD_TIMEOUT_SECONDS.usual;
}
