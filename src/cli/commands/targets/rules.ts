/** `ostraka notification` and `ostraka replication`: manage the rules that send the changes of a bucket to targets. */
import type { AnswerOf } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { ruleDetailText, ruleKeysText } from '../../../admin/monitoring/api/targets-text.js';
import { noun, remoteCommand } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { invalid, names, POOL, repeated } from '../../shared/parameters.js';

type Report = AnswerOf<'notification-set'>;
type Kind = 'notification' | 'replication';

const RULE = {
  ...POOL,
  '<BUCKET>': 'the bucket',
  '<TARGET>': 'the name of a target',
  '--id <RULE>': "the name of the rule (default: the target's); a rule of that name is replaced",
  '--prefix <PREFIX>': 'select the keys that begin with this text',
} as const;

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
      printRules(output, kind, [await ask({ verb: `${kind}-set`, bucket, remove })]);
    }),
  ];
}

export const notification = noun('notification', 'send the changes of a bucket to a webhook or to NATS', {
  examples: ['add photos site indexer --suffix .jpg'],
}).of([
  remoteCommand('add|set', 'add or replace a rule', {
    takes: {
      ...RULE,
      '--suffix <SUFFIX>': 'select the keys that end with this text',
      '--event <EVENT,...>': names('created, removed, expired, tagged, all, or names such as s3:ObjectCreated:Copy'),
    },
    help: `
By default, the rule selects the events created, removed and expired. Changes
through the mount raise events too, when a file is closed, renamed or deleted.`,
    examples: ['photos site indexer', 'photos site indexer --event put --prefix raw/'],
  }).action(async ({ output, ask }, given) => {
    const { bucket, target, id = target, prefix = '', suffix = '', event = ['created', 'removed', 'expired'] } = given;
    const rule = { id, target, prefix, suffix, events: event.map(eventOf) };
    printRules(output, 'notification', [await ask({ verb: 'notification-set', bucket, rule })]);
  }),
  ...listAndRemove('notification'),
]);

function tagOf(text: string): { key: string; value: string } {
  const [, key, value] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  return key === undefined || value === undefined ? invalid('--tag', text, 'Give TAG=VALUE.') : { key, value };
}

export const replication = noun('replication', 'copy the versions of a bucket to another S3 server', {
  examples: ['add photos site far'],
}).of([
  remoteCommand('add|set', 'add or replace a rule', {
    takes: {
      ...RULE,
      '--tag <TAG=VALUE>': repeated('select the versions that are created with this tag'),
      '--new-only': 'leave out the versions that exist already',
      '--skip-delete-markers': 'do not replicate deletions; --tag implies this',
      '--storage-class <CLASS>': 'the storage class of the copies',
      '--disabled': 'store the rule, but do not apply it',
    },
    help: `
The bucket needs versioning. Each version is copied with its metadata, tags and
lock. The permanent deletion of a version is never replicated.
"ostraka target list" shows how far the target is behind.`,
    examples: ['photos site far', 'photos site far --prefix raw/ --new-only'],
  }).action(async ({ output, ask }, { bucket, target, id = target, prefix = '', tag = [], ...given }) => {
    const rule = {
      id,
      target,
      prefix,
      tags: tag.map(tagOf),
      priority: 0,
      storage_class: given.storageClass,
      enabled: !given.disabled,
      existing: !given.newOnly,
      delete_markers: !given.skipDeleteMarkers && tag.length === 0,
    };
    printRules(output, 'replication', [await ask({ verb: 'replication-set', bucket, rule })]);
  }),
  ...listAndRemove('replication'),
]);
