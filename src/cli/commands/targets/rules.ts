/** `ostraka notification` and `ostraka replication`: manage the rules that send the changes of a bucket to targets. */
import type { NotificationRule, ReplicationRule } from '../../../engine/namespace/api/outbox.js';
import type { AnswerOf, ControlRequest } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { ruleDetailText, ruleKeysText } from '../../../admin/monitoring/api/targets-text.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { refuseValue, names, POOL, repeated, forEach, type Given, onlyOne } from '../../shared/parameters.js';
import { chooseRule, siblingWarnings } from '../../shared/rule-names.js';
import { changedOptions, replacedOptions, UNSET, warnIfUnreadable } from '../../shared/single-changes.js';

type Report = AnswerOf<'notification-set'>;
type Kind = 'notification' | 'replication';

const PREFIX = 'select the keys that begin with this text';
const SUFFIX = 'select the keys that end with this text';
const DEFAULT_EVENTS = ['created', 'removed', 'expired'];

const RULE = {
  ...POOL,
  '<BUCKET>': 'the bucket',
  '<TARGET>': 'the name of a target',
  '--id <RULE>': "the name of the rule (default: the target's); a rule of that name is replaced",
  '--prefix <PREFIX>': forEach(PREFIX),
} as const;

const CHANGE = {
  ...POOL,
  '<BUCKET>': 'the bucket',
  '<RULE>': 'the name of the rule',
  '--target <TARGET>': onlyOne('the name of a target'),
  '--prefix <PREFIX>': onlyOne(PREFIX),
} as const;

const EVENTS = {
  '--event <EVENT,...>': names('created, removed, expired, tagged, all, or names such as s3:ObjectCreated:Copy'),
} as const;

const COPIES = {
  '--tag <TAG=VALUE>': repeated('select the versions that are created with this tag'),
  '--new-only': 'leave out the versions that exist already',
  '--skip-delete-markers': 'do not replicate deletions; --tag implies this',
  '--storage-class <CLASS>': 'the storage class of the copies',
  '--disabled': 'store the rule, but do not apply it',
} as const;

type Texts<Key extends string> = Readonly<Record<Key, string | undefined>>;
type NotificationOptions = Texts<'target' | 'prefix' | 'suffix'> & Given<typeof EVENTS>;
type ReplicationOptions = Texts<'target' | 'prefix'> & Given<typeof COPIES>;

/** The first two are the words of MinIO's client. */
const EVENT_WORDS = new Map([
  ['put', 's3:ObjectCreated:*'],
  ['delete', 's3:ObjectRemoved:*'],
  ['created', 's3:ObjectCreated:*'],
  ['removed', 's3:ObjectRemoved:*'],
  ['expired', 's3:LifecycleExpiration:*'],
  ['tagged', 's3:ObjectTagging:*'],
  ['all', 's3:*'],
]);

const eventOf = (word: string): string =>
  EVENT_WORDS.get(word.toLowerCase()) ?? (word.startsWith('s3:') ? word : `s3:${word}`);

function printRules(output: Output, kind: Kind, reports: readonly Report[]): void {
  const rows = reports.flatMap((report) =>
    report[kind].map((rule) => [report.bucket, rule.id, rule.target, ruleKeysText(rule), ruleDetailText(rule)]),
  );
  if (rows.length === 0) output.line(`There are no ${kind} rules.`);
  else output.table(['BUCKET', 'RULE', 'TARGET', 'KEYS', kind === 'notification' ? 'EVENTS' : 'COPIES'], rows);
}

function listAndRemove(kind: Kind) {
  return [
    remoteCommand('list|show', 'show the rules of a bucket, or of all buckets', {
      takes: { ...POOL, '[BUCKET]': 'the bucket' },
      examples: ['photos', 'photos site'],
    }).action(async ({ output, ask }, { bucket }) => {
      const { items } = await ask({ verb: 'rules-list', bucket });
      printRules(output, kind, items);
    }),
    remoteCommand('remove|delete', 'remove a rule, or all rules of a bucket', {
      takes: { ...POOL, '<BUCKET>': 'the bucket', '[RULE]': 'the name of the rule', '--all': 'remove all rules' },
      help: '\nThe changes that wait for the target already are still delivered.',
      examples: ['photos site --all'],
    }).action(async ({ output, ask }, { bucket, rule: remove, all = false }) => {
      if (all === (remove !== undefined)) refuse('EINVAL', 'give either the name of a rule or --all');
      const report = await ask({ verb: `${kind}-set`, bucket, remove });
      if (remove !== undefined) output.warnings(siblingWarnings(remove, report[kind]));
      printRules(output, kind, [report]);
    }),
  ];
}

function tagOf(text: string): { key: string; value: string } {
  const [, key, value] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  return key === undefined || value === undefined ? refuseValue('--tag', text, 'Give TAG=VALUE.') : { key, value };
}

const targetOf = ({ target }: Texts<'target'>): string => target ?? refuse('EINVAL', 'a rule needs a target');

function notificationRule(id: string, options: NotificationOptions): NotificationRule {
  const { prefix = '', suffix = '', event = DEFAULT_EVENTS } = options;
  return { id, target: targetOf(options), prefix, suffix, events: event.map(eventOf) };
}

function notificationOptions({ target, prefix, suffix, events }: NotificationRule): NotificationOptions {
  const isDefault = events.join() === DEFAULT_EVENTS.map(eventOf).join();
  return {
    prefix: prefix || undefined,
    suffix: suffix || undefined,
    event: isDefault ? undefined : [...events],
    target,
  };
}

function replicationRule(
  id: string,
  { prefix = '', tag = [], ...options }: ReplicationOptions,
  old: ReplicationRule | undefined,
): Omit<ReplicationRule, 'priority'> {
  return {
    id,
    target: targetOf(options),
    prefix,
    // The name of a stored tag may have an equals sign.
    tags: tag.map((text) => old?.tags.find(({ key, value }) => `${key}=${value}` === text) ?? tagOf(text)),
    storage_class: options.storageClass,
    enabled: !options.disabled,
    existing: !options.newOnly,
    delete_markers: !options.skipDeleteMarkers && tag.length === 0,
  };
}

function replicationOptions(rule: ReplicationRule): ReplicationOptions {
  return {
    prefix: rule.prefix || undefined,
    tag: rule.tags.length === 0 ? undefined : rule.tags.map(({ key, value }) => `${key}=${value}`),
    newOnly: !rule.existing || undefined,
    skipDeleteMarkers: !rule.delete_markers || undefined,
    storageClass: rule.storage_class,
    disabled: !rule.enabled || undefined,
    target: rule.target,
  };
}

/** Stores the rule that `edit` makes of the present one with this name. */
function storeRule<K extends Kind>(
  session: CommandSession,
  kind: K,
  { bucket, name, filter }: { readonly bucket: string; readonly name: string; readonly filter?: Texts<'prefix'> },
  edit: (old: Report[K][number] | undefined, id: string) => { rule: Report[K][number]; warnings?: readonly string[] },
): Promise<void> {
  const { output, pool } = session;
  return session.open(async (client) => {
    const listed = await client.request({ verb: 'rules-list', bucket }).catch(warnIfUnreadable(session));
    const rules: readonly Report[K][number][] = listed?.items[0]?.[kind] ?? [];
    const chosen = filter
      ? chooseRule(session, name, filter, rules)
      : { id: name, warnings: siblingWarnings(name, rules) };
    const old = rules.find(({ id }) => id === chosen.id);
    const { rule, warnings: ofOptions = [] } = edit(old, chosen.id);
    const warnings = [...ofOptions, ...chosen.warnings];
    const report = await client.request({ verb: `${kind}-set`, bucket, rule } as ControlRequest<`${Kind}-set`>);
    output.warnings(warnings);
    printRules(output, kind, [report]);
    output.result({ pool, ...report, warnings });
  });
}

function noSuchRule(id: string): never {
  refuse('ENOENT', `the bucket has no rule "${id}"`);
}

export const notification = noun('notification', 'send the changes of a bucket to a webhook or to NATS', {
  examples: ['add photos site indexer --suffix .jpg'],
}).of([
  remoteCommand('add|set', 'add or replace a rule', {
    takes: { ...RULE, '--suffix <SUFFIX>': forEach(SUFFIX), ...EVENTS },
    help: `
By default, the rule selects the events created, removed and expired. Changes
through the mount raise events too, when a file is closed, renamed or deleted.
Each further --prefix or --suffix gets a rule of its own.`,
    examples: ['photos site indexer', 'photos site indexer --event put --prefix raw/'],
  }).action((session, { bucket, id: typed, ...given }) => {
    const name = typed ?? given.target;
    return storeRule(session, 'notification', { bucket, name, filter: given }, (old, id) => {
      const earlier = old && notificationOptions(old);
      const { options, warnings } = replacedOptions<NotificationOptions>(
        earlier,
        given,
        [],
        'ostraka notification change',
      );
      return { rule: { ...old, ...notificationRule(id, options) }, warnings };
    });
  }),
  remoteCommand('change', 'change some options of a rule, and keep the others', {
    takes: { ...CHANGE, '--suffix <SUFFIX>': onlyOne(SUFFIX), ...EVENTS, ...UNSET },
    examples: ['photos site indexer --unset prefix'],
  }).action((session, { bucket, rule: id, unset, ...given }) =>
    storeRule(session, 'notification', { bucket, name: id }, (old) => {
      if (old === undefined) noSuchRule(id);
      const options = changedOptions(session, notificationOptions(old), given, unset);
      return { rule: { ...old, ...notificationRule(id, options) } };
    }),
  ),
  ...listAndRemove('notification'),
]);

export const replication = noun('replication', 'copy the versions of a bucket to another S3 server', {
  examples: ['add photos site far'],
}).of([
  remoteCommand('add|set', 'add or replace a rule', {
    takes: { ...RULE, ...COPIES },
    help: `
The bucket needs versioning. Each version is copied with its metadata, tags and
lock. The permanent deletion of a version is never replicated.
"ostraka target list" shows how far the target is behind.

Each further --prefix gets a rule of its own. A rule that is replaced keeps its
--prefix, --tag and --skip-delete-markers unless you name them.`,
    examples: ['photos site far', 'photos site far --prefix raw/ --new-only'],
  }).action((session, { bucket, id: typed, ...given }) => {
    const name = typed ?? given.target;
    return storeRule(session, 'replication', { bucket, name, filter: given }, (old, id) => {
      const earlier = old && replicationOptions(old);
      const protections = ['prefix', 'tag', 'skipDeleteMarkers'] as const;
      const { options, warnings } = replacedOptions<ReplicationOptions>(
        earlier,
        given,
        protections,
        'ostraka replication change',
      );
      return { rule: { priority: 0, ...old, ...replicationRule(id, options, old) }, warnings };
    });
  }),
  remoteCommand('change', 'change some options of a rule, and keep the others', {
    takes: { ...CHANGE, ...COPIES, ...UNSET },
    examples: ['photos site far --disabled', 'photos site far --unset disabled'],
  }).action((session, { bucket, rule: id, unset, ...given }) =>
    storeRule(session, 'replication', { bucket, name: id }, (old) => {
      if (old === undefined) noSuchRule(id);
      const options = changedOptions(session, replicationOptions(old), given, unset);
      return { rule: { ...old, ...replicationRule(id, options, old) } };
    }),
  ),
  ...listAndRemove('replication'),
]);
