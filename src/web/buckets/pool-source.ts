/** The operator's buckets, through the requests of `ostraka bucket` and `ostraka lifecycle`. */
import { control } from '../api/client.js';
import type { BucketSource } from './source.js';
import { allPages } from '../../admin/paging.js';

const show = (name: string) => control({ verb: 'bucket-show', name });

export const poolSource: BucketSource = {
  isOperator: true,
  list: () => allPages({ request: control }, 'bucket-list'),
  create({ name, owner, directory, objectLock, versioning: enabled }) {
    const versioning =
      objectLock || enabled ? { state: 'enabled' as const, objectLock: objectLock || undefined } : undefined;
    return control({ verb: 'bucket-create', name, owner, directory, versioning });
  },
  remove: (name, keepFiles) => control({ verb: 'bucket-delete', name, keepFiles }),
  describe: show,
  versioning: async (name) => (await show(name)).versioning,
  setVersioning: (name, state) => control({ verb: 'bucket-set', name, versioning: { state } }),
  async objectLock(name) {
    const lock = (await show(name)).object_lock;
    const rule = lock?.default_retention ?? null;
    return {
      enabled: lock !== null,
      retention: rule && {
        mode: rule.mode,
        count: rule.days ?? rule.years ?? 0,
        unit: rule.days === null ? 'years' : 'days',
      },
    };
  },
  setRetention: (name, defaultRetention) =>
    control({ verb: 'bucket-set', name, versioning: { state: 'enabled', objectLock: true, defaultRetention } }),
  rules: async (bucket) => (await control({ verb: 'lifecycle-show', bucket })).rules,
  areRulesHeld: async (bucket) => (await control({ verb: 'lifecycle-show', bucket })).held === true,
  saveRule: (bucket, rule) =>
    control({ verb: 'lifecycle-set', bucket, merge: true, document: JSON.stringify({ Rules: [rule] }) }),
  removeRule: (bucket, remove) => control({ verb: 'lifecycle-set', bucket, remove }),
  website: async (bucket) => (await control({ verb: 'website-show', bucket })).website,
  setWebsite: (bucket, website) =>
    control({ verb: 'website-set', bucket, document: website === null ? undefined : JSON.stringify(website) }),
  policy: async (name) => (await show(name)).policy,
  setPolicy: (name, policy) => control({ verb: 'bucket-set', name, policy }),
};
