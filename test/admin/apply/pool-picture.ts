/** Describes a pool through the ordinary operations, which share no code with the planner. */
import { allPages } from '../../../src/admin/paging.js';
import { ruleFilter } from '../../../src/frontend/s3/lifecycle/configuration.js';
import type { SimulatedServer } from './simulated-server.js';

/** Returns the pool's values by paths, which follow the names in a file. Empty values are left out. */
export async function describePool(server: SimulatedServer): Promise<Map<string, string>> {
  const { accounts } = server.host.store;
  const picture = new Map<string, string>();
  const put = (subject: string, fields: Record<string, unknown>): void => {
    for (const [field, value] of Object.entries({ exists: true, ...fields })) {
      const json = JSON.stringify(value ?? null);
      if (!['null', 'false', '[]', '0'].includes(json)) picture.set(`${subject}/${field}`, json);
    }
  };
  const quotas = await allPages(server, 'quota-usage');
  const quota = (kind: string, name: string): Record<string, unknown> => {
    const found = quotas.find((each) => each.kind === kind && each.name === name);
    return { 'quota/bytes': found?.bytes_limit, 'quota/inodes': found?.inodes_limit };
  };

  for (const { name, document } of accounts.policies()) put(`policy/${name}`, { document: JSON.parse(document) });
  for (const { name, policies } of accounts.groups()) put(`group/${name}`, { policies });
  for (const { name, ...fields } of accounts.users()) put(`user/${name}`, { ...fields, ...quota('user', name) });
  for (const { id, user, secret, disabled } of accounts.accessKeys()) put(`key/${id}`, { user, secret, disabled });
  for (const { bucket: name } of await allPages(server, 'bucket-list')) {
    const {
      owner,
      versioning,
      policy,
      own_public_access_blocks: blocks,
    } = await server.request({ verb: 'bucket-show', name });
    const fields = {
      owner,
      versioning: versioning === 'enabled',
      policy: JSON.parse(policy ?? 'null') as unknown,
      private: blocks,
    };
    put(`bucket/${name}`, { ...fields, ...quota('bucket', name) });
    const { rules } = await server.request({ verb: 'lifecycle-show', bucket: name });
    for (const rule of rules) {
      const what = [ruleFilter(rule).prefix, rule.Expiration];
      put(`bucket/${name}/lifecycle/${rule.ID}`, { rule: what, disabled: rule.Status === 'Disabled' });
    }
  }
  const { schedule } = await server.request({ verb: 'snapshot-schedule' });
  put('snapshots', schedule);
  put('settings', { 'scrub-interval': server.host.pool.settings.scrubIntervalMs });
  return picture;
}

export interface Power {
  readonly text: string;
  readonly bucket: string;
  /** It is undefined for an anonymous client and for a lifecycle rule. */
  readonly user?: string | undefined;
}

/** Lists what each credential, and anyone, may do with objects, and the lifecycle rules that delete. */
export async function listPowers(server: SimulatedServer): Promise<Power[]> {
  const { accounts, buckets } = server.host.store;
  const working = accounts
    .accessKeys()
    .filter(({ disabled, user }) => !disabled && accounts.user(user)?.disabled === false);
  const clients = [{ id: 'anyone', secret: '', user: undefined }, ...working];
  const powers: Power[] = [];
  for (const { name: bucket } of buckets.all()) {
    for (const { id, secret, user } of clients) {
      for (const action of ['s3:GetObject', 's3:PutObject']) {
        const question = {
          verb: 'policy-test',
          user,
          action,
          resource: `${bucket}/a`,
          tls: false,
          context: [],
        } as const;
        const { allowed } = await server.request(question);
        if (allowed) powers.push({ text: `${id}:${secret} may ${action} in ${bucket}`, bucket, user });
      }
    }
    const { rules } = await server.request({ verb: 'lifecycle-show', bucket });
    for (const rule of rules.filter(({ Status }) => Status === 'Enabled')) {
      powers.push({ text: `${bucket} deletes ${ruleFilter(rule).prefix} after ${rule.Expiration?.Days}`, bucket });
    }
  }
  return powers;
}
