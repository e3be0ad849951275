/** How a machine reaches a cluster's etcd. Secrets stay in files, of which only the paths are stored. */
import * as v from 'valibot';

export const etcdSettingsSchema = v.strictObject({
  endpoints: v.pipe(v.array(v.string()), v.minLength(1)),
  caFile: v.optional(v.string()),
  certFile: v.optional(v.string()),
  keyFile: v.optional(v.string()),
  user: v.optional(v.string()),
  passwordFile: v.optional(v.string()),
});

export type EtcdSettings = v.InferOutput<typeof etcdSettingsSchema>;
