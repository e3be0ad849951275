/** `ostraka lifecycle`: shows, sets, removes and applies the lifecycle rules of buckets. */
import { isDeepStrictEqual } from 'node:util';
import type { ControlRequest, DaemonClient } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { parseEnd } from '../../../base/values/moment.js';
import { formatBytes } from '../../../base/values/size.js';
import { ruleFilter, type Moment, type Noncurrent, type Rule } from '../../../frontend/s3/lifecycle/configuration.js';
import { heldText } from '../../../engine/namespace/api/lifecycle.js';
import { BUCKET_SETTINGS_BYTES_MAX } from '../../../engine/namespace/limits.js';
import {
  addStep,
  noTotals,
  type LifecycleAction,
  type LifecycleReport,
  type LifecycleTotals,
} from '../../../pool/lifecycle/lifecycle-report.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { type Given, POOL, forEach, onlyOne } from '../../shared/parameters.js';
import { chooseRule, siblingWarnings } from '../../shared/rule-names.js';
import { changedOptions, replacedOptions, UNSET, warnIfUnreadable } from '../../shared/single-changes.js';
import { nowMs, formatTime, present } from '../../shared/values.js';
import { readDocument } from './document.js';
import { ruleToOptions, RULE, type RuleArguments, buildRule, keepStoredTags } from './lifecycle-options.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const DRY_RUN = {
  '-n, --dry-run': 'change nothing, and list what the rules would do',
  '--at <DATE|DURATION>': 'with --dry-run: judge the present objects as of a later time',
} as const;

type DryRun = ControlRequest<'lifecycle-run'>['dryRun'];

export const lifecycle = noun('lifecycle', 'expire objects, or change their storage class, by rules', {
  examples: ['set photos backups old-logs --prefix logs/ --expire 90d'],
}).of([
  remoteCommand('show|list', 'show the rules of a bucket, or of all buckets', {
    takes: { ...POOL, '[BUCKET]': 'the bucket' },
    examples: ['photos', 'photos backups'],
  }).action(async ({ output, pool, read }, { bucket: name }) => {
    const buckets: LifecycleReport[] = [];
    await read(async (client) => {
      for (const bucket of await bucketsOf(client, name)) {
        buckets.push(await client.request({ verb: 'lifecycle-show', bucket }));
      }
    });
    output.result({ pool, buckets });
    if (buckets.length === 0) output.line('No bucket has lifecycle rules.');
    for (const [at, report] of buckets.entries()) {
      if (at > 0) output.line();
      printRules(output, report);
    }
  }),
  remoteCommand('set', 'add or replace a rule, or replace all rules', {
    takes: {
      ...POOL,
      '<BUCKET>': 'the bucket',
      '[RULE]': 'the name of the rule',
      '--file <FILE>': 'replace all rules by those in a JSON document; - is standard input',
      ...RULE,
      '--prefix <PREFIX>': forEach(RULE['--prefix <PREFIX>']),
      ...DRY_RUN,
    },
    help: `
With RULE, the options describe one rule, which is added or replaces the rule of
that name. It keeps that rule's filters, limits and pause unless you name
them. Each further --prefix gets a rule of its own, named RULE-PREFIX.

With --file, all rules are replaced by a document in the JSON of
"aws s3api put-bucket-lifecycle-configuration".

Rules also apply to files that are written through the mount, and to those that
exist already. They take effect within a minute: try --dry-run first.`,
    examples: [
      'photos site logs --prefix log/ --expire 90d --dry-run',
      'photos site history --expire-noncurrent 30d',
      'photos site cold --transition 30d:ARCHIVE',
      'photos site --file rules.json',
    ],
  }).action(async (session, { bucket, rule, file, ...given }) => {
    const dryRun = dryRunOf(given);
    const describesRule = Object.keys(ruleToOptions(undefined)).some((key) => key in given);
    if (file === undefined && rule) {
      return store(session, bucket, dryRun, (rules) => {
        const { id, warnings } = chooseRule(session, rule, given, rules.map(namedRule));
        const change = replacing(rules, id, given);
        return { ...change, warnings: [...change.warnings, ...warnings] };
      });
    }
    if (file === undefined || rule !== undefined || describesRule) {
      refuse(
        'EINVAL',
        'give either the name of a rule with its options, or --file',
        'For example: ostraka lifecycle set POOL BUCKET old-logs --prefix logs/ --expire 90d',
      );
    }
    // Indentation is not stored, so a document may be larger than the settings.
    const document = await readDocument(file, 'lifecycle configuration', 2 * BUCKET_SETTINGS_BYTES_MAX);
    return store(session, bucket, dryRun, () => ({ document, merge: false, warnings: [] }));
  }),
  remoteCommand('change', 'change some options of a rule, and keep the others', {
    takes: {
      ...POOL,
      '<BUCKET>': 'the bucket',
      '<RULE>': 'the name of the rule',
      ...RULE,
      '--prefix <PREFIX>': onlyOne(RULE['--prefix <PREFIX>']),
      ...UNSET,
      ...DRY_RUN,
    },
    help: 'The values of an option that may be repeated replace its earlier ones.',
    examples: ['photos site logs --expire 30d --dry-run', 'photos site logs --unset disabled'],
  }).action((session, { bucket, rule: id, ...given }) =>
    store(session, bucket, dryRunOf(given), (rules) => {
      const old = rules.find(({ ID }) => ID === id) ?? refuse('ENOENT', `the bucket has no lifecycle rule "${id}"`);
      const warnings = siblingWarnings(id, rules.map(namedRule));
      const earlier = ruleToOptions(old);
      const options = changedOptions(session, earlier, given, given.unset);
      const losesAge = earlier.expireNoncurrent !== undefined && options.expireNoncurrent === undefined;
      if (losesAge && options.keepNoncurrent !== undefined && given.keepNoncurrent === undefined) {
        refuse(
          'EINVAL',
          '--keep-noncurrent alone would remove the other versions at once',
          'Unset it too, or give it again.',
        );
      }
      const rule = keepStoredTags(old, buildRule(id, options));
      if (options.transitionNoncurrent !== earlier.transitionNoncurrent) return merging(rule, warnings);
      // A document can say more about these than the option.
      return merging({ ...rule, NoncurrentVersionTransitions: old.NoncurrentVersionTransitions }, warnings);
    }),
  ),
  remoteCommand('remove|delete', 'remove a rule, or all rules of a bucket', {
    takes: { ...POOL, '<BUCKET>': 'the bucket', '[RULE]': 'the name of the rule', '--all': 'remove all rules' },
    examples: ['photos backups old-logs', 'photos backups --all'],
  }).action(async ({ output, ask }, { bucket, rule: remove, all = false }) => {
    if (all === (remove !== undefined)) refuse('EINVAL', 'give either the name of a rule or --all');
    const report = await ask({ verb: 'lifecycle-set', bucket, remove });
    if (remove !== undefined) output.warnings(siblingWarnings(remove, report.rules.map(namedRule)));
    printRules(output, report);
  }),
  remoteCommand('confirm', 'let the rules that a restore has held take effect', {
    takes: { ...POOL, '[BUCKET]': 'the bucket', '--all': 'confirm the rules of all buckets' },
    help: `
A restore, a rollback or a promotion holds the rules that it brings back,
because they could delete the files again. "ostraka lifecycle run --dry-run"
lists what they would do. They take effect within a minute of this command.`,
    examples: ['photos backups', 'photos --all'],
  }).action(async ({ output, pool, open }, { bucket: name, all = false }) => {
    if (all === (name !== undefined)) refuse('EINVAL', 'give either the name of a bucket or --all');
    const buckets: LifecycleReport[] = [];
    await open(async (client) => {
      for (const bucket of await bucketsOf(client, name)) {
        const { held } = await client.request({ verb: 'lifecycle-show', bucket });
        if (held === true) {
          buckets.push(await client.request({ verb: 'lifecycle-confirm', bucket }));
        }
      }
    });
    output.result({ pool, buckets });
    for (const report of buckets) printRules(output, report);
    output.line(buckets.length === 0 ? 'No rules were held.' : 'These rules are in effect now.');
  }),
  remoteCommand('run', 'apply the rules now, or list what they would do', {
    takes: { ...POOL, '[BUCKET]': 'the bucket (default: all buckets)', ...DRY_RUN },
    help: `
A mounted or served pool applies its rules by itself, once a day. This command
applies them now, and lists each action. A locked version is never removed.
It also aborts the uploads that have expired by the setting upload-expiry.`,
    examples: ['photos', 'photos backups --dry-run --at 30d'],
  }).action(async ({ output, open }, given) => {
    const dryRun = dryRunOf(given);
    await open((client) => run(output, client, given.bucket, dryRun), { quiet: { verb: 'lifecycle-run', dryRun } });
  }),
]);

function dryRunOf({ dryRun, at }: Given<typeof DRY_RUN>): DryRun {
  if (at !== undefined && !dryRun) refuse('EINVAL', '--at needs --dry-run');
  if (!dryRun) return undefined;
  return { atMs: at === undefined ? undefined : parseEnd(at, nowMs()) };
}

const namedRule = (rule: Rule): { id: string; prefix: string } => ({ id: rule.ID, prefix: ruleFilter(rule).prefix });

interface Change {
  readonly document: string;
  readonly merge: boolean;
  readonly warnings: readonly string[];
}

const merging = (rule: Rule, warnings: readonly string[]): Change => ({
  document: JSON.stringify({ Rules: [rule] }),
  merge: true,
  warnings,
});

/** Without its filters, a rule would delete more than before. */
function replacing(rules: readonly Rule[], id: string, given: RuleArguments): Change {
  const old = rules.find(({ ID }) => ID === id);
  const protections: (keyof RuleArguments)[] = ['prefix', 'tag', 'largerThan', 'smallerThan'];
  // Alone, that option removes versions.
  if (given.expireNoncurrent !== undefined) protections.push('keepNoncurrent');
  if (given.keepNoncurrent !== undefined) protections.push('expireNoncurrent');
  // A command that repeats a disabled rule can only mean to enable it.
  const asDisabled = buildRule(id, { ...given, disabled: true });
  if (!isDeepStrictEqual(ruleToOptions(old), ruleToOptions(asDisabled))) protections.push('disabled');
  const { options, warnings } = replacedOptions(ruleToOptions(old), given, protections, 'ostraka lifecycle change');
  return merging(keepStoredTags(old, buildRule(id, options)), warnings);
}

function store(
  session: CommandSession,
  bucket: string,
  dryRun: DryRun,
  changeOf: (rules: readonly Rule[]) => Change,
): Promise<void> {
  const { output, pool } = session;
  const work = async (client: DaemonClient): Promise<void> => {
    const before = await client.request({ verb: 'lifecycle-show', bucket }).catch(warnIfUnreadable(session));
    const earlier = before?.rules ?? [];
    const { warnings, ...change } = changeOf(earlier);
    if (dryRun !== undefined) {
      output.warnings(warnings);
      return run(output, client, bucket, { ...dryRun, ...change });
    }
    const report = await client.request({ verb: 'lifecycle-set', bucket, ...change });
    const gone = earlier.map(({ ID }) => ID).filter((id) => !report.rules.some(({ ID }) => ID === id));
    const all = present(
      ...warnings,
      ...(report.warnings ?? []),
      gone.length > 0 && `these earlier rules were dropped: ${gone.join(', ')}.`,
    );
    output.warnings(all);
    printRules(output, report);
    output.result({ pool, ...report, warnings: all });
  };
  return dryRun === undefined ? session.open(work) : session.read(work);
}

async function bucketsOf(client: DaemonClient, bucket: string | undefined): Promise<readonly string[]> {
  return bucket === undefined ? client.request({ verb: 'lifecycle-list' }) : [bucket];
}

function printRules(output: Output, { bucket, rules, held, last_pass: last }: LifecycleReport): void {
  if (rules.length === 0) output.line(`Bucket "${bucket}" has no lifecycle rules.`);
  else output.line(`Bucket "${bucket}" has ${plural(rules.length, 'lifecycle rule')}:`);
  for (const rule of rules) {
    output.line(`  ${rule.ID}${rule.Status === 'Enabled' ? '' : ' (disabled)'}: ${selectionText(rule)}`);
    for (const text of actionTexts(rule)) output.line(`    ${text}`);
  }
  if (held === true) {
    output.line(`The ${heldText(bucket)}.`);
  } else if (last !== null && rules.length > 0) {
    output.line(`The last pass ended at ${formatTime(last.ended_at)}: ${totalsText(last)}.`);
  }
}

function totalsText({
  examined,
  expired,
  removed,
  removed_markers: markers,
  transitioned,
  aborted,
  failed,
}: LifecycleTotals): string {
  const texts = present(
    expired !== 0 && `${plural(expired, 'object')} deleted`,
    removed !== 0 && `${plural(removed, 'noncurrent version')} removed`,
    markers !== 0 && `${plural(markers, 'delete marker')} removed`,
    transitioned !== 0 && `${plural(transitioned, 'version')} moved to another class`,
    aborted !== 0 && `${plural(aborted, 'upload')} aborted`,
    failed !== 0 && `${failed} failed`,
  );
  return `${examined} examined, ${texts.join(', ') || 'nothing to do'}`;
}

function actionLine({ bucket, action, key, id, rule, storage_class: target, error }: LifecycleAction): string {
  const details = present(id !== null && `id ${id}`, `rule ${rule}`, target !== null && `to ${target}`).join(', ');
  const outcome = error === null ? action : 'failed';
  const line = `${outcome.padEnd(13)}  ${bucket}/${key}  (${details})`;
  return error === null ? line : `${line}: ${error}`;
}

async function run(output: Output, client: DaemonClient, name: string | undefined, dryRun: DryRun): Promise<void> {
  const buckets = name === undefined ? await client.request({ verb: 'lifecycle-list', withUploads: true }) : [name];
  const totals = noTotals();
  let count = 0;
  for (const bucket of buckets) {
    const report = await client.request({ verb: 'lifecycle-show', bucket }).catch(ignoreAsUnknown);
    if (report?.held === true) output.warning(`The ${heldText(bucket)}.`);

    let step = await client.request({ verb: 'lifecycle-run', bucket, dryRun });
    for (;;) {
      output.jsonItems(step.actions, count, false);
      output.lines(step.actions.map(actionLine));
      count += step.actions.length;
      addStep(totals, step);
      if (output.readerGone && dryRun !== undefined) return;
      await output.drained();
      output.progress('lifecycle', { details: [totalsText(totals)] });
      if (!step.next) break;
      step = await client.request({ verb: 'lifecycle-step', bucket, dryRun, next: step.next });
    }
  }
  output.jsonItems([], count, true);
  const verdict = dryRun === undefined ? 'Done' : 'Dry run, nothing was changed. The result would be';
  output.line(`${verdict}: ${totalsText(totals)}.`);
  if (totals.failed > 0) process.exitCode = exitCodes.failed.code;
}

function selectionText(rule: Rule): string {
  const { prefix, tags, above, below } = ruleFilter(rule);
  const parts = present(
    prefix !== '' && `prefix "${prefix}"`,
    ...tags.map(({ Key, Value }) => `tag ${Key}=${Value}`),
    above !== undefined && `larger than ${formatBytes(above)}`,
    below !== undefined && `smaller than ${formatBytes(below)}`,
  );
  return parts.join(', ') || 'all objects';
}

const when = ({ Days = 0, Date }: Moment): string =>
  Date === undefined ? `after ${plural(Days, 'day')}` : `from ${Date.slice(0, 10)} on`;

function whenNoncurrent({ NoncurrentDays: Days, NewerNoncurrentVersions: kept }: Noncurrent): string {
  return present(Days !== undefined && when({ Days }), kept !== undefined && `except the newest ${kept}`).join(', ');
}

function actionTexts(rule: Rule): string[] {
  const { Expiration: expiry = {}, NoncurrentVersionExpiration: older, AbortIncompleteMultipartUpload: abort } = rule;
  const texts: string[] = [];
  for (const move of rule.Transitions ?? []) texts.push(`move to ${move.StorageClass} ${when(move)}`);
  if ((expiry.Days ?? expiry.Date) !== undefined) texts.push(`delete ${when(expiry)}`);
  for (const move of rule.NoncurrentVersionTransitions ?? []) {
    texts.push(`move noncurrent versions to ${move.StorageClass} ${whenNoncurrent(move)}`);
  }
  if (older !== undefined) texts.push(`remove noncurrent versions ${whenNoncurrent(older)}`);
  if (expiry.ExpiredObjectDeleteMarker === true) texts.push('remove delete markers without versions');
  if (abort !== undefined) texts.push(`abort uploads ${when({ Days: abort.DaysAfterInitiation })}`);
  return texts;
}
