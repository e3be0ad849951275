/** `ostraka config export`: writes the file of `ostraka apply` that describes an existing pool, without its secrets. */
import { Document, visit } from 'yaml';
import { isPublicPolicy } from '../../../admin/apply/bucket-fields.js';
import { canonicalJson, parseDocument } from '../../../admin/apply/entries.js';
import { ruleMeaning } from '../../../admin/apply/rule-fields.js';
import type { QuotaUsage } from '../../../admin/monitoring/api/quota-report.js';
import type { AnswerOf, DaemonClient } from '../../../admin/operations.js';
import { allPages } from '../../../admin/paging.js';
import { orElse } from '../../../base/errors.js';
import { formatExactBytes } from '../../../base/values/size.js';
import { PUBLIC_BLOCKS } from '../../../frontend/s3/access/bucket-rules.js';
import { validConfiguration, type Rule } from '../../../frontend/s3/lifecycle/configuration.js';
import { effectiveSettings, settingKeys } from '../../../pool/config/settings.js';
import { activePeriods } from '../../../pool/jobs/snapshot-schedule.js';
import { noun, remoteCommand } from '../../shared/command.js';
import { POOL } from '../../shared/parameters.js';
import { ruleToOptions, buildRule } from '../s3/lifecycle-options.js';

type Mapping = Record<string, unknown>;

const HEADER = ` This file has no secrets. Each key keeps its own until you give it a "secret-file" or a "secret-env".
 Add "prune: true" to let "ostraka apply" remove what leaves the file.`;

/** Returns the fields that have a value, or undefined if none has. */
function mapping(fields: Iterable<readonly [string, unknown]>): Mapping | undefined {
  const present = [...fields].filter(([, value]) => value !== undefined);
  return present.length === 0 ? undefined : Object.fromEntries(present);
}

const subject = (fields: Mapping): Mapping => mapping(Object.entries(fields)) ?? {};

function hasOnlyTexts(value: unknown): boolean {
  if (typeof value === 'string') return value !== '';
  return typeof value === 'object' && value !== null && Object.values(value).every(hasOnlyTexts);
}

/** The reader takes every YAML scalar for text, so a policy with other values stays JSON. */
function exportPolicy(document: string | null): unknown {
  if (document === null) return 'none';
  return hasOnlyTexts(parseDocument(document)) ? JSON.parse(document) : document.trim();
}

function exportRule(rule: Rule): Mapping | undefined {
  const options = ruleToOptions(rule);
  let copy: Rule | undefined;
  try {
    [copy] = validConfiguration({ Rules: [buildRule(rule.ID, options)] }).Rules;
  } catch (error) {
    copy = orElse(undefined)(error);
  }
  if (copy === undefined || canonicalJson(ruleMeaning(copy)) !== canonicalJson(ruleMeaning(rule))) return undefined;
  const fieldName = (option: string): string => option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  return mapping(Object.entries(options).map(([option, value]) => [fieldName(option), value]));
}

class Exporter {
  /** What the pool has, and the file cannot say. */
  readonly omissions: string[] = [];

  constructor(
    private readonly client: DaemonClient,
    private readonly quotas: readonly QuotaUsage[],
  ) {}

  #quota(kind: 'user' | 'bucket', name: string): Mapping | undefined {
    const quota = this.quotas.find((each) => each.kind === kind && each.name === name);
    if (quota?.state === 'partial') {
      this.omissions.push(`the quota of the ${kind} "${name}", which differs between partitions`);
    }
    if (quota === undefined || quota.state === 'partial') return undefined;
    const bytes = quota.bytes_limit === null ? undefined : formatExactBytes(quota.bytes_limit);
    return mapping(Object.entries({ bytes, inodes: quota.inodes_limit ?? undefined }));
  }

  async policies(): Promise<Mapping | undefined> {
    const found: [string, unknown][] = [];
    for (const { policy: name, built_in: isBuiltIn } of await allPages(this.client, 'policy-list')) {
      if (isBuiltIn) continue;
      const { document } = await this.client.request({ verb: 'policy-show', name });
      found.push([name, exportPolicy(document)]);
    }
    return mapping(found);
  }

  async groups(): Promise<Mapping | undefined> {
    const groups = await allPages(this.client, 'group-list');
    return mapping(groups.map(({ group, policies }) => [group, { policies }]));
  }

  async users(): Promise<Mapping | undefined> {
    const allKeys = await allPages(this.client, 'key-list');
    const allUsers = await allPages(this.client, 'user-list');
    const found: [string, Mapping][] = [];
    for (const { user, policies, groups, uid, gid, disabled, server_root: isRoot } of allUsers) {
      if (isRoot === true) continue;
      const own = allKeys.filter((key) => key.user === user);
      for (const { access_key: id, restricted, expires_at: expiry } of own) {
        if (restricted === true || expiry !== null) this.omissions.push(`the policy or the expiry of the key "${id}"`);
      }
      const keys = own.map(({ access_key: id, state }): [string, Mapping] => [
        id,
        state === 'disabled' ? { disabled: true } : {},
      ]);
      const quota = this.#quota('user', user);
      found.push([
        user,
        subject({ policies, groups, uid, gid, disabled: disabled || undefined, quota, keys: mapping(keys) }),
      ]);
    }
    return mapping(found);
  }

  /** Returns undefined if a rule cannot be described, because a list without it would make it a left-over. */
  async #rules(bucket: string): Promise<Mapping | undefined> {
    const { rules } = await this.client.request({ verb: 'lifecycle-show', bucket });
    const exported = rules.map((rule) => [rule.ID, exportRule(rule)] as const);
    for (const [id, fields] of exported) {
      if (fields === undefined) {
        this.omissions.push(`the lifecycle rule "${id}" of the bucket "${bucket}", so it has none of its rules`);
      }
    }
    return exported.some(([, fields]) => fields === undefined) ? undefined : (mapping(exported) ?? {});
  }

  #noteOmissions({
    bucket,
    published,
    public: exposure,
    policy,
    policy_unreadable: isUnreadable,
    own_public_access_blocks: blocks = [],
  }: AnswerOf<'bucket-show'>): void {
    if (published) this.omissions.push(`the directory that the bucket "${bucket}" publishes`);
    if (exposure !== 'no' && !isPublicPolicy(bucket, policy)) {
      this.omissions.push(`the ACLs that give anyone access to the bucket "${bucket}"`);
    }
    if (isUnreadable) this.omissions.push(`the unreadable policy of the bucket "${bucket}"`);
    if (blocks.length % PUBLIC_BLOCKS.length !== 0) {
      this.omissions.push(`the partial Block Public Access of the bucket "${bucket}"`);
    }
  }

  async buckets(): Promise<Mapping | undefined> {
    const found: [string, Mapping][] = [];
    for (const { bucket: name } of await allPages(this.client, 'bucket-list')) {
      const bucket = await this.client.request({ verb: 'bucket-show', name });
      this.#noteOmissions(bucket);
      const { object_lock: lock, policy } = bucket;
      const retention = lock?.default_retention ?? undefined;
      const fields = {
        owner: bucket.owner ?? undefined,
        versioning: bucket.versioning === null ? undefined : bucket.versioning === 'enabled',
        'object-lock': lock === null ? undefined : true,
        retention: retention && (retention.years === null ? `${retention.days}d` : `${retention.years}y`),
        compliance: retention && retention.mode === 'compliance',
        bypass: lock?.bypass,
        private: bucket.own_public_access_blocks?.length === PUBLIC_BLOCKS.length || undefined,
        policy: bucket.policy_unreadable ? undefined : exportPolicy(policy),
        quota: this.#quota('bucket', name),
        lifecycle: await this.#rules(name),
      };
      found.push([name, subject(fields)]);
    }
    return mapping(found);
  }

  async snapshots(): Promise<Mapping | undefined> {
    const { schedule, budget } = await this.client.request({ verb: 'snapshot-schedule' });
    const counts = activePeriods(schedule).map((period) => [period, schedule[period]] as const);
    if (counts.length === 0) return undefined;
    const parts = Object.entries(budget ?? {}).map(([part, value]) => [part.replace('_', '-'), value] as const);
    return mapping([...counts, ...parts]);
  }

  async settings(): Promise<Mapping | undefined> {
    const answer = await this.client.request({ verb: 'settings', settings: {} });
    const { settings = {}, differing_partitions: differing = [] } = answer;
    if (differing.length > 0) this.omissions.push('the settings of the other partitions');
    const stored = settingKeys.filter(({ field }) => settings[field] !== undefined);
    return mapping(stored.map((key) => [key.key, key.format(effectiveSettings(settings))]));
  }
}

function formatFile(sections: Mapping): string {
  const document = new Document(sections, { aliasDuplicateObjects: false });
  document.commentBefore = HEADER;
  visit(document, {
    Seq(_, node) {
      node.flow =
        node.items.every((item) => typeof (item as { value?: unknown }).value === 'string') && node.items.length <= 4;
    },
  });
  return document.toString({ lineWidth: 0, flowCollectionPadding: false }).trimEnd();
}

const exportCommand = remoteCommand(
  'export',
  'print the file of "ostraka apply" that describes the pool, without secrets',
  {
    clusterName: 'whole',
    takes: POOL,
    help: `
Applying the file to the same pool changes nothing. Another pool needs a secret
for each key. Roles, ACLs, CORS, websites, notifications and replication are no
part of the file.`,
    examples: ['photos > ostraka.yaml'],
  },
).action(async ({ output, pool, read }) => {
  const { sections, omissions } = await read(async (client) => {
    const exporter = new Exporter(client, await allPages(client, 'quota-usage'));
    const all = {
      policies: await exporter.policies(),
      groups: await exporter.groups(),
      users: await exporter.users(),
      buckets: await exporter.buckets(),
      snapshots: await exporter.snapshots(),
      settings: await exporter.settings(),
    };
    return { sections: subject(all), omissions: exporter.omissions };
  });
  const warnings = omissions.map((omission) => `the file cannot describe ${omission}.`);
  const text = formatFile(sections);
  output.warnings(warnings);
  output.result({ pool, text, warnings });
  output.fileText(text);
});

export const config = noun('config', 'work with the file of "ostraka apply"', { examples: ['export photos'] }).of([
  exportCommand,
]);
