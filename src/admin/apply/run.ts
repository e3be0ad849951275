/** Applies the contents of a file to a pool: it reads the state, and takes the steps that the planner decides. */
import { asOperatingError } from '../../base/errors.js';
import type { ManagedRecord } from '../../pool/managed-entries.js';
import type { OperationContext, Origin } from '../api/operation-context.js';
import { Agenda, recordedEntries, type AgendaItem } from './agenda.js';
import {
  entryId,
  EXISTS,
  type ApplyMode,
  type ApplyProgress,
  type FileContents,
  type ApplyFinding,
} from './entries.js';
import { poolExecutor, rehearsingExecutor, settlePending, type StepExecutor } from './executors.js';
import { isInPool, recordedForm } from './fields.js';
import { findIdleEntries } from './idle-entries.js';
import { ApplyLedger } from './ledger.js';
import { Planner, type PlannedStep } from './planner.js';
import { readPoolState } from './pool-state.js';
import { adoptReleasedFacts } from './released-facts.js';
import { createApplySender, type ApplySender } from './requests.js';

/** The subjects that the pool's health names when a start has not applied its whole file. */
const UNAPPLIED_NAMES_MAX = 5;

/** Receives the progress and the findings of a run, and can cancel it. */
export interface ApplyObserver {
  readonly progress: ApplyProgress;
  report(finding: ApplyFinding): void;
  /** @throws OperatingError once the caller has gone, or the daemon stops */
  checkWanted(): void;
}

const LOST_RECORD = 'a part of the record of what files have applied cannot be read.';

function notice(outcome: 'warning' | 'failed', action: string, reason: string, code?: string): ApplyFinding {
  return { outcome, subject: 'pool', action, reason, code };
}

/** One pass over the entries, with one copy of the record. */
class ApplyPass {
  readonly #send: ApplySender;

  constructor(
    private readonly context: OperationContext,
    private readonly origin: Origin,
    private readonly file: FileContents,
    private readonly mode: ApplyMode,
    private readonly observer: ApplyObserver,
  ) {
    this.#send = createApplySender(context, origin);
  }

  async #readAgenda(record: ManagedRecord): Promise<Agenda> {
    const { context, file, mode } = this;
    await settlePending(context, this.#send, record);
    const managed = recordedEntries(record, mode).flatMap(([entry, { files }]) =>
      files?.[0] === file.name ? entry : [],
    );
    const buckets = (entries: typeof managed): string[] =>
      entries.flatMap(({ kind, name }) => (kind === 'bucket' ? name : []));
    const listed = new Set(buckets([...file.entries]));
    const pool = await readPoolState(context, this.#send, {
      subjects: [...file.entries, ...managed],
      prunableBuckets: new Set(buckets(managed).filter((name) => !listed.has(name))),
      partition: mode.partition,
    });
    return new Agenda(file, record, pool, mode);
  }

  /** Without the record, a start cannot tell a new entry from a revoked one, so it takes all for applied. */
  #assumeApplied(items: readonly AgendaItem[], record: ManagedRecord): void {
    if (!record.hasLosses) return;
    this.observer.report(notice('warning', '', LOST_RECORD));
    if (!this.mode.atStart) return;
    for (const item of items.filter((each) => each.origin === 'file' && record.isLost(entryId(each)))) {
      record.set(entryId(item), { applied: recordedForm(item, item.value) });
    }
  }

  async run(record: ManagedRecord): Promise<Planner> {
    const { context, file, mode, observer } = this;
    const agenda = await this.#readAgenda(record);
    const items = agenda.sorted();
    this.#assumeApplied(items, record);
    await adoptReleasedFacts(context.pool, items, agenda, record);

    const ledger = new ApplyLedger(record, agenda, file.name);
    const planner = new Planner(agenda, ledger, (finding) => observer.report(finding));
    const execute = mode.dryRun
      ? await rehearsingExecutor(context, this.origin)
      : poolExecutor(context, this.#send, record, mode);
    ledger.noteRevocations();
    ledger.noteDropped();
    Object.assign(observer.progress, { total: items.length, examined: 0 });
    try {
      for (const item of items) {
        observer.checkWanted();
        const step = planner.decide(item);
        if (step !== undefined) await takeStep(step, { planner, ledger, record, agenda, execute });
        observer.progress.examined++;
        await context.clock.yield();
      }
    } finally {
      if (!mode.dryRun) await this.#save(record);
    }

    observer.progress.unchanged = planner.unchanged;
    for (const finding of findIdleEntries(items, agenda)) observer.report(finding);
    return planner;
  }

  async #save(record: ManagedRecord): Promise<void> {
    const { pool } = this.context;
    try {
      await record.save();
      if (pool.index.writable) await pool.index.durable();
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      // A pool that takes no changes must still serve reads.
      if (this.mode.atStart) {
        this.observer.report(notice('warning', '', `what was applied is not recorded: ${message}.`));
      } else {
        this.observer.report(notice('failed', 'record what was applied', `${message}.`, code));
      }
    }
  }
}

interface StepContext {
  readonly planner: Planner;
  readonly ledger: ApplyLedger;
  readonly record: ManagedRecord;
  readonly agenda: Agenda;
  readonly execute: StepExecutor;
}

async function takeStep(step: PlannedStep, { planner, ledger, record, agenda, execute }: StepContext): Promise<void> {
  const { item, change } = step;
  if (item.field === EXISTS && !isInPool(item, agenda.pool)) ledger.forgetFields(item);
  const intents = planner.results(step).map(([entry, result]) => {
    const value = recordedForm(entry, result);
    return [entryId(entry), { value, entry: ledger.afterChange(entry, value) }] as const;
  });

  let warnings: string[];
  try {
    warnings = await execute(item, change, new Map(intents));
  } catch (thrown) {
    planner.fail(step, asOperatingError(thrown));
    return;
  }
  for (const [id, { entry }] of intents) record.set(id, entry);
  planner.succeed(step, warnings);
}

function describeProblem(unapplied: ReadonlySet<string>): string {
  const names = [...unapplied].slice(0, UNAPPLIED_NAMES_MAX).join(', ');
  const more = unapplied.size > UNAPPLIED_NAMES_MAX ? ` and ${unapplied.size - UNAPPLIED_NAMES_MAX} more` : '';
  return `The server has not applied all that its file says about ${names}${more}. "ostraka apply --dry-run" says why`;
}

/**
 * Applies a file to the pool, unless its rehearsal fails or the run is dry. The observer gets the findings.
 * @throws OperatingError if the pool's state cannot be read, or if the run is cancelled
 */
export async function applyFile(
  context: OperationContext,
  origin: Origin,
  file: FileContents,
  mode: ApplyMode,
  observer: ApplyObserver,
): Promise<void> {
  const { managed, namespace } = context.pool;
  const findings: ApplyFinding[] = [];
  const collector = { ...observer, report: (finding: ApplyFinding) => void findings.push(finding) };
  const rehearsal = new ApplyPass(context, origin, file, { ...mode, dryRun: true }, collector);
  let { unapplied } = await rehearsal.run(await managed.read());
  const mistakes = findings.filter(({ outcome, state }) => outcome === 'failed' && state !== 'left-over');
  const isEmpty = namespace.metadataStore.counters.inodes <= 1;
  if (mistakes.length > 0 || mode.dryRun) {
    for (const finding of mistakes.length > 0 ? mistakes : findings) observer.report(finding);
  } else {
    const pass = new ApplyPass(context, origin, file, mode, observer);
    ({ unapplied } = await managed.edit((record) => pass.run(record)));
  }

  const isComplete = unapplied.size === 0;
  observer.progress.unapplied = unapplied.size;
  observer.progress.stops_server = mode.atStart && isEmpty && !isComplete;
  if (mode.dryRun) return;
  if (mode.atStart && !isComplete) {
    managed.problem = { file: file.name, message: describeProblem(unapplied) };
  } else if (isComplete && (mode.atStart || (managed.problem?.file ?? file.name) === file.name)) {
    managed.problem = undefined;
  }
}
