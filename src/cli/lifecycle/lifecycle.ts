/** `ostraka lifecycle`: shows, sets, removes and applies the lifecycle rules of buckets. */
import type { Command } from 'commander';
import type { ControlRequest } from '../../admin/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { isErrno, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatMoment, parseEnd } from '../../base/values/moment.js';
import { toMs } from '../../namespace/api/locks.js';
import { BUCKET_SETTINGS_BYTES_MAX } from '../../namespace/limits.js';
import {
  addStep,
  noTotals,
  type LifecycleAction,
  type LifecycleReport,
  type LifecycleStep,
  type LifecycleTotals,
} from '../../pool/lifecycle/lifecycle-report.js';
import { poolCommand } from '../s3/account-command.js';
import { readDocument } from '../s3/policy-document.js';
import type { Context } from '../shared/context.js';
import { exitCodes } from '../shared/exit-codes.js';
import type { Output } from '../shared/output.js';
import { progressView } from '../shared/progress.js';
import { withPool } from '../shared/with-pool.js';
import { actionTexts, addRuleOptions, ruleOf, selectionText, type RuleArguments } from './rule-options.js';

const SET_HELP = `
With RULE, the options describe one rule, which is added or replaces the rule of
that name. With --file, all rules are replaced by a document in the JSON of
"aws s3api put-bucket-lifecycle-configuration".

Rules also apply to files that are written through the mount, and to those that
exist already. They take effect within a minute: try --dry-run first.
`;

const RUN_HELP = `
A mounted or served pool applies its rules by itself, once a day. This command
applies them now, and lists each action. A locked version is never removed.
It also aborts the uploads that have expired by the setting upload-expiry.
`;

type DryRun = ControlRequest<'lifecycle-run'>['dryRun'];

interface DryRunArguments {
  readonly dryRun?: boolean;
  readonly at?: string;
}

function addDryRunOptions(command: Command): Command {
  return command
    .option('-n, --dry-run', 'change nothing, and list what the rules would do')
    .option('--at <DATE|DURATION>', 'with --dry-run: judge the present objects as of a later time');
}

function dryRunOf({ dryRun, at }: DryRunArguments): DryRun {
  if (dryRun === true) return { atMs: at === undefined ? undefined : parseEnd(at, toMs(systemClock.now())) };
  if (at !== undefined) throw new OperatingError('EINVAL', '--at needs --dry-run');
  return undefined;
}

export function addLifecycle(program: Command, context: Context): void {
  const { output } = context;
  const parent = program.command('lifecycle').description('expire objects, or change their storage class, by rules');
  parent.addHelpText('after', '\nExample:\n  ostraka lifecycle set photos backups old-logs --prefix logs/ --expire 90d\n');
  const change = (pool: string, work: string, request: ControlRequest<'lifecycle-set'>): Promise<void> =>
    withPool(context, pool, work, async (client) => {
      const report = (await client.request(request)) as LifecycleReport;
      output.result({ pool, ...report });
      printRules(output, report);
    });

  poolCommand(parent, 'show', 'show the rules of a bucket, or of all buckets', ['', 'backups'])
    .alias('list')
    .argument('[BUCKET]', 'the bucket')
    .action((pool: string, bucket: string | undefined) =>
      withPool(context, pool, 'lifecycle show', (client) => show(output, client, pool, bucket), { quiet: true }),
    );

  const examples = [
    'site logs --prefix log/ --expire 90d --dry-run',
    'site history --expire-noncurrent 30d',
    'site cold --transition 30d:ARCHIVE',
    'site --file rules.json',
  ];
  const set = poolCommand(parent, 'set', 'add or replace a rule, or replace all rules', examples, SET_HELP)
    .argument('<BUCKET>', 'the bucket')
    .argument('[RULE]', 'the name of the rule')
    .option('--file <FILE>', 'replace all rules by those in a JSON document; - is standard input');
  addRuleOptions(set);
  addDryRunOptions(set).action(async (pool: string, bucket: string, id: string | undefined, options: SetArguments) => {
    const [dryRun, given] = [dryRunOf(options), await documentOf(id, options)];
    if (dryRun === undefined) return change(pool, 'lifecycle set', { verb: 'lifecycle-set', bucket, ...given });
    return withPool(context, pool, 'lifecycle set', (client) => run(output, client, bucket, { ...dryRun, ...given }), { quiet: true });
  });

  poolCommand(parent, 'remove', 'remove a rule, or all rules of a bucket', ['backups old-logs', 'backups --all'])
    .alias('delete')
    .argument('<BUCKET>', 'the bucket')
    .argument('[RULE]', 'the name of the rule')
    .option('--all', 'remove all rules')
    .action((pool: string, bucket: string, remove: string | undefined, { all = false }: { all?: boolean }) => {
      if (all === (remove !== undefined)) throw new OperatingError('EINVAL', 'give either the name of a rule or --all');
      return change(pool, 'lifecycle remove', { verb: 'lifecycle-set', bucket, remove });
    });

  addDryRunOptions(
    poolCommand(parent, 'run', 'apply the rules now, or list what they would do', ['', 'backups --dry-run --at 30d'], RUN_HELP),
  )
    .argument('[BUCKET]', 'the bucket (default: all buckets)')
    .action((pool: string, bucket: string | undefined, options: DryRunArguments) => {
      const dryRun = dryRunOf(options);
      return withPool(context, pool, 'lifecycle run', (client) => run(output, client, bucket, dryRun), { quiet: dryRun !== undefined });
    });
}

interface SetArguments extends RuleArguments, DryRunArguments {
  readonly file?: string;
}

async function documentOf(id: string | undefined, options: SetArguments): Promise<{ document: string; merge: boolean }> {
  const describesRule = Object.keys(options).some((name) => !['file', 'dryRun', 'at', 'json', 'keyFile'].includes(name));
  if (options.file === undefined && id) return { document: JSON.stringify({ Rules: [ruleOf(id, options)] }), merge: true };
  if (options.file === undefined || id !== undefined || describesRule)
    throw new OperatingError('EINVAL', 'give either the name of a rule with its options, or --file', {
      hint: 'For example: ostraka lifecycle set POOL BUCKET old-logs --prefix logs/ --expire 90d',
    });
  // Indentation is not stored, so a document may be larger than the settings.
  return { document: await readDocument(options.file, 'lifecycle configuration', 2 * BUCKET_SETTINGS_BYTES_MAX), merge: false };
}

async function bucketsOf(client: ControlClient, bucket: string | undefined): Promise<string[]> {
  return bucket === undefined ? ((await client.request({ verb: 'lifecycle-list' })) as string[]) : [bucket];
}

/** A daemon of an older release refuses `withUploads`, and expires no uploads without a rule. */
async function bucketsToRun(client: ControlClient, bucket: string | undefined): Promise<string[]> {
  const all = bucket === undefined ? await client.request({ verb: 'lifecycle-list', withUploads: true }).catch(unlessUnknown) : undefined;
  return (all as string[] | undefined) ?? bucketsOf(client, bucket);
}

function unlessUnknown(error: unknown): undefined {
  if (!isErrno(error, 'EPROTO')) throw error;
}

async function show(output: Output, client: ControlClient, pool: string, name: string | undefined): Promise<void> {
  const buckets: LifecycleReport[] = [];
  for (const bucket of await bucketsOf(client, name))
    buckets.push((await client.request({ verb: 'lifecycle-show', bucket })) as LifecycleReport);
  output.result({ pool, buckets });
  if (buckets.length === 0) output.line('No bucket has lifecycle rules.');
  for (const [at, report] of buckets.entries()) {
    if (at > 0) output.line();
    printRules(output, report);
  }
}

function printRules(output: Output, { bucket, rules, last_pass: last }: LifecycleReport): void {
  output.line(`Bucket "${bucket}" has ${rules.length === 0 ? 'no lifecycle rules.' : `${plural(rules.length, 'lifecycle rule')}:`}`);
  for (const rule of rules) {
    output.line(`  ${rule.ID}${rule.Status === 'Enabled' ? '' : ' (disabled)'}: ${selectionText(rule)}`);
    for (const text of actionTexts(rule)) output.line(`    ${text}`);
  }
  if (last !== null && rules.length > 0) output.line(`The last pass ended at ${formatMoment(last.ended_at * 1000)}: ${totalsText(last)}.`);
}

function totalsText({ examined, expired, removed, removed_markers: markers, transitioned, aborted, failed }: LifecycleTotals): string {
  const counts = [
    [expired, `${plural(expired, 'object')} deleted`],
    [removed, `${plural(removed, 'noncurrent version')} removed`],
    [markers, `${plural(markers, 'delete marker')} removed`],
    [transitioned, `${plural(transitioned, 'version')} moved to another class`],
    [aborted, `${plural(aborted, 'upload')} aborted`],
    [failed, `${failed} failed`],
  ] as const;
  const texts = counts.flatMap(([count, text]) => (count === 0 ? [] : text));
  return `${examined} examined, ${texts.join(', ') || 'nothing to do'}`;
}

function actionLine({ bucket, action, key, id, rule, storage_class: target, error }: LifecycleAction): string {
  const details = [id === null ? [] : `id ${id}`, `rule ${rule}`, target === null ? [] : `to ${target}`].flat().join(', ');
  return `${(error === null ? action : 'failed').padEnd(13)}  ${bucket}/${key}  (${details})${error === null ? '' : `: ${error}`}`;
}

async function run(output: Output, client: ControlClient, name: string | undefined, dryRun: DryRun): Promise<void> {
  const view = progressView();
  const totals = noTotals();
  let count = 0;
  try {
    for (const bucket of await bucketsToRun(client, name))
      for (
        let request: ControlRequest<'lifecycle-run' | 'lifecycle-step'> | undefined = { verb: 'lifecycle-run', bucket, dryRun };
        request !== undefined;
      ) {
        const step = (await client.request(request)) as LifecycleStep;
        if (step.actions.length > 0) view.end();
        if (output.wantsJson) output.jsonItems(step.actions, count, false);
        else for (const action of step.actions) output.line(actionLine(action));
        count += step.actions.length;
        addStep(totals, step);
        if (output.readerGone && dryRun !== undefined) return;
        await output.drained();
        view.show({ label: 'lifecycle', fraction: undefined, secondsLeft: null, details: [totalsText(totals)] });
        request = step.next && { verb: 'lifecycle-step', bucket, dryRun, next: step.next };
      }
  } finally {
    view.end();
  }
  if (output.wantsJson) output.jsonItems([], count, true);
  else
    output.line(
      dryRun === undefined ? `Done: ${totalsText(totals)}.` : `Dry run, nothing was changed. The result would be: ${totalsText(totals)}.`,
    );
  if (totals.failed > 0) process.exitCode = exitCodes.failed.code;
}
