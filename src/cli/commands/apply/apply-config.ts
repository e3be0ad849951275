/** Sends the entries of a file to the daemon, which applies them (admin/apply/README.md), and prints its findings. */
import { Buffer } from 'node:buffer';
import { gzipSync } from 'node:zlib';
import { partitionItem, type ApplyMode, type ApplyProgress, type ApplyFinding } from '../../../admin/apply/entries.js';
import { FILE_CONTENTS_BYTES_MAX, FILE_ENTRIES_MAX } from '../../../admin/limits.js';
import type { AnswerOf, DaemonClient } from '../../../admin/operations.js';
import { errnoName, errnoNumber, OperatingError, refuse, type ErrnoName } from '../../../base/errors.js';
import type { Output } from '../../shared/output.js';
import { withPlace, type Config } from './config-file.js';
import { fileContents } from './file-entries.js';
import type { Mistake } from './yaml-file.js';

/** The size of that JSON after gzip. */
const PACKED_CONTENTS_BYTES_MAX = 750 * 1024;

export type ApplyOptions = Partial<ApplyMode>;

type Listed = Omit<ApplyFinding, 'outcome' | 'code'>;

/** The findings of a run, by outcome. The fields are those of `--json`. */
export interface ApplyReport {
  readonly changes: Listed[];
  readonly skipped: Listed[];
  readonly failed: Listed[];
  readonly left_over: Listed[];
  readonly kept: Listed[];
  readonly unchanged: number;
  readonly mistakes: Mistake[];
  readonly warnings: string[];
}

/** The report of a run, and what follows from it for the command. */
export interface ApplyResult {
  readonly report: ApplyReport;
  /** The first mistake or failure. */
  readonly error: OperatingError | undefined;
  /** False if the pool lacks something that the file asks for, apart from mere drift. */
  readonly isComplete: boolean;
  readonly stopsServer: boolean;
}

const STATE_SUFFIXES = { created: '', changed: '', drifted: ' (drifted)', 'left-over': ' (left over)' } as const;

/** Returns true if the file says nothing about the pool. */
export function isBlankConfig({ sections }: Config): boolean {
  return Object.keys(sections).every((field) => field === 'name' || field === 'prune');
}

function packContents(config: Config, partition: ApplyMode['partition']): string {
  const contents = fileContents(config, partitionItem(partition));
  const json = Buffer.from(JSON.stringify(contents));
  const packed = gzipSync(json);
  const isTooLarge = json.length > FILE_CONTENTS_BYTES_MAX || packed.length > PACKED_CONTENTS_BYTES_MAX;
  if (isTooLarge || contents.entries.length > FILE_ENTRIES_MAX) {
    const hint = 'Divide it into several files, and give each its own "name".';
    refuse('EINVAL', `the file has more than ${FILE_ENTRIES_MAX} entries, or too many large policies`, hint);
  }
  return packed.toString('base64');
}

/** Prints each change as the daemon reports it, and returns all findings. */
async function collectFindings(output: Output, client: DaemonClient, contents: string, mode: ApplyMode) {
  const findings: ApplyFinding[] = [];
  let page = await client.request({ verb: 'apply-config', contents, ...mode });
  for (;;) {
    findings.push(...page.items);
    const changes = page.items.filter(({ outcome }) => outcome === 'changed');
    output.lines(
      changes.map(({ subject, action, state = 'changed' }) => `${subject}: ${action}${STATE_SUFFIXES[state]}`),
    );
    const progress: ApplyProgress = page.state;
    if (page.done) return { findings, progress };

    if (!mode.atStart) output.progress('Applying', { fraction: progress.examined / Math.max(1, progress.total) });
    page = (await client.request({ verb: 'apply-more' })) as AnswerOf<'apply-config'>;
  }
}

function describeFinding({ outcome, subject, action, reason = '' }: ApplyFinding, { dryRun }: ApplyMode): string {
  switch (outcome) {
    case 'skipped':
      return `${subject}: ${dryRun ? 'would' : 'did'} not ${action}. ${reason}`;
    case 'failed':
      return `${subject}: could not ${action}. ${reason}`;
    case 'left-over': {
      const sentences = [`${subject}: left over.`, reason, `Pruning would ${action}.`];
      return sentences.filter((sentence) => sentence !== '').join(' ');
    }
    case 'kept':
      return `${subject}: pruning does not ${action}. ${reason} The file no longer manages this.`;
    default:
      return `${subject}: ${reason}`;
  }
}

/** An operation may warn of something of which the reader has warned already. */
function describeFindings({ file, warnings }: Config, findings: readonly ApplyFinding[], mode: ApplyMode): string[] {
  const isRepeated = ({ line, reason }: ApplyFinding): boolean =>
    warnings.some((each) => each.line === line && each.message === reason);
  const others = findings.filter((finding) => finding.outcome !== 'changed' && !isRepeated(finding));
  const sentences = others.map((finding) => {
    const message = describeFinding(finding, mode);
    return finding.line === undefined ? message : withPlace(file, { line: finding.line, message });
  });
  return [...warnings.map((warning) => withPlace(file, warning)), ...sentences];
}

function firstError(mistakes: readonly Mistake[], findings: readonly ApplyFinding[]): OperatingError | undefined {
  if (mistakes.length > 0) {
    return new OperatingError('EINVAL', `it has ${mistakes.length === 1 ? 'a mistake' : 'mistakes'}`);
  }
  const failure = findings.find(({ outcome }) => outcome === 'failed');
  if (failure === undefined) return undefined;
  const code = errnoName(errnoNumber(failure.code as ErrnoName));
  return new OperatingError(code, `the pool has refused an entry of the ${failure.subject}`);
}

/**
 * Prints the mistakes and the changes, and returns the warnings with them.
 * @throws OperatingError if the run could not begin, or was interrupted
 */
export async function applyConfig(
  output: Output,
  client: DaemonClient,
  config: Config,
  options: ApplyOptions,
): Promise<ApplyResult> {
  const { atStart = false, dryRun = false, partition } = options;
  const prune = options.prune ?? config.sections.prune?.value ?? false;
  const mode = { atStart, dryRun, prune, partition };
  // A failed download or a wrong redirection must not remove every account.
  if (prune && isBlankConfig(config)) {
    refuse(
      'EINVAL',
      'the file has no section, so pruning would remove all that it has managed',
      'If you mean that, write "users: {}".',
    );
  }

  const contents = packContents(config, partition);
  const { findings, progress } = await collectFindings(output, client, contents, mode);
  const list = (wanted: ApplyFinding['outcome']): Listed[] =>
    findings.flatMap(({ outcome, line, subject, action, state, reason }) =>
      outcome === wanted ? { line, subject, action, state, reason } : [],
    );
  const mistakes = findings.flatMap(({ code, line, subject, reason }) =>
    code === 'EINVAL' && line !== undefined ? { line, message: `${subject}: ${reason}` } : [],
  );
  const report = {
    changes: list('changed'),
    skipped: list('skipped'),
    failed: list('failed'),
    left_over: list('left-over'),
    kept: list('kept'),
    unchanged: progress.unchanged,
    mistakes,
    warnings: describeFindings(config, findings, mode),
  };
  const isComplete = progress.unapplied === 0;
  return { report, error: firstError(mistakes, findings), isComplete, stopsServer: progress.stops_server };
}
