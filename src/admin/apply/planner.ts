/**
 * Compares the file, the record and the pool, entry by entry, and decides what is done. README.md has the rules. The
 * planner does no I/O: its caller carries out each step and reports the result, on which the later decisions depend.
 */
import { OperatingError } from '../../base/errors.js';
import { DEFAULT_POLICY, LIST_ITEMS, type AccessKeyValue, listUserKeys } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import {
  describeSubject,
  EXISTS,
  outlivesSubject,
  sibling,
  type ConfigEntryName,
  type ApplyFinding,
} from './entries.js';
import { type EntryChange, onlyRestricts } from './field.js';
import {
  getField,
  initialForm,
  isInPool,
  isPoolWide,
  isSecret,
  parentEntry,
  recordedForm,
  storedForm,
} from './fields.js';
import type { ApplyLedger } from './ledger.js';

/** A change that the planner has decided on. `state` says why the entry needs it. */
export interface PlannedStep {
  readonly item: AgendaItem;
  readonly change: EntryChange;
  readonly state: NonNullable<ApplyFinding['state']>;
}

const REVOKED = 'A command has revoked its secret, so give it a new one or remove it from the file.';
const RESTRICTED = 'That would undo a command, which only "ostraka apply" does.';

/** Two files may well say different things about one user or bucket. These entries say nothing more than that. */
function isMereMention({ kind, field, item }: AgendaItem): boolean {
  return field === EXISTS ? kind !== 'key' : field === 'rules' || item === DEFAULT_POLICY;
}

/** Turns an error into sentences. */
function describeError({ message, hint }: OperatingError): string {
  const cause = `${message.charAt(0).toUpperCase()}${message.slice(1).replace(/\.$/, '')}.`;
  return hint === undefined ? cause : `${cause} ${hint}`;
}

export class Planner {
  unchanged = 0;
  /** The subjects of which the file asks something that the pool has not got, apart from mere drift. */
  readonly unapplied = new Set<string>();
  /** The pool has refused an entry that the file states. */
  #hasFailed = false;
  /** The entries that need no decision of their own. */
  readonly #covered = new Set<AgendaItem>();

  constructor(
    private readonly agenda: Agenda,
    private readonly ledger: ApplyLedger,
    private readonly report: (finding: ApplyFinding) => void,
  ) {}

  #tell(
    outcome: ApplyFinding['outcome'],
    { item, change, state }: PlannedStep,
    more: Partial<ApplyFinding> = {},
  ): void {
    this.report({ outcome, state, line: item.line, subject: describeSubject(item), action: change.action, ...more });
  }

  /** A left-over that has outlived its subject stands alone. */
  #parent(item: AgendaItem): ConfigEntryName | undefined {
    const parent = parentEntry(item);
    if (parent === undefined || item.origin !== 'record' || !outlivesSubject(item)) return parent;
    return isInPool(parent, this.agenda.pool) ? parent : undefined;
  }

  /** Returns the step for an entry, if one is to be carried out. */
  decide(item: AgendaItem): PlannedStep | undefined {
    const parent = this.#parent(item);
    if (this.#covered.has(item)) return undefined;
    if (parent !== undefined && !isInPool(parent, this.agenda.pool)) {
      if (item.origin !== 'file') this.ledger.release(item);
      return undefined;
    }
    if (this.#belongsElsewhere(item)) return undefined;
    if (item.field in LIST_ITEMS) {
      // The changes of a list are those of its items.
      if (item.origin !== 'record') this.ledger.noteUnchanged(item, recordedForm(item, item.value));
      else if (this.agenda.isPruning) this.ledger.release(item);
      return undefined;
    }

    const step = item.origin === 'record' ? this.#decideLeftOver(item) : this.#decideWanted(item);
    return step !== undefined && this.#isPossible(step) ? step : undefined;
  }

  /** Refuses an entry of another file. Only the first of each subject is reported. */
  #belongsElsewhere(item: AgendaItem): boolean {
    const rival = this.agenda.rival(item);
    if (rival === undefined || item.origin === 'record' || isMereMention(item)) return false;
    if (this.unapplied.has(describeSubject(item))) return true;
    const change = { action: 'apply this entry', requests: [] };
    const hint = 'Remove it from one of the two files, and apply that one first, with --no-prune.';
    const error = new OperatingError('EEXIST', `it belongs to the file "${rival}"`, { hint });
    this.fail({ item, change, state: 'changed' }, error);
    return true;
  }

  #decideWanted(item: AgendaItem): PlannedStep | undefined {
    const { agenda, ledger } = this;
    const wanted = recordedForm(item, item.value);
    const stored = storedForm(item, agenda.pool);
    if (wanted === stored) {
      if (item.origin === 'file') this.unchanged++;
      ledger.noteUnchanged(item, wanted);
      return undefined;
    }
    if (this.#isKeyToLeaveOut(item)) return undefined;

    const { applied, started } = agenda.history(item);
    const change = getField(item).change(item, item.value, agenda);
    const isNew = item.field === EXISTS && !isInPool(item, agenda.pool);
    const plainState = isNew ? 'created' : 'changed';
    const step = { item, change, state: (applied ?? stored) === stored ? plainState : 'drifted' } as const;
    const isRevoked = this.#isRevoked(item);
    const undoesCommand = agenda.mode.atStart && change.grants === true && this.#wasSetByCommand(item, wanted, stored);
    if (!isRevoked && !undoesCommand) return step;

    this.#tell('skipped', { ...step, state: 'drifted' }, { reason: isRevoked ? REVOKED : RESTRICTED });
    if (applied !== wanted && started !== wanted) this.unapplied.add(describeSubject(item));
    return undefined;
  }

  /** A key that the file names without a secret stands for the one that it has had. */
  #isRevoked(item: AgendaItem): boolean {
    if (!isSecret(item)) return false;
    const hasSecret = (item.value as AccessKeyValue)?.secret !== undefined;
    return hasSecret ? this.ledger.isRevoked(item) : this.agenda.history(item).past !== undefined;
  }

  /** `ostraka apply` with another version of the file is a command too. */
  #wasSetByCommand(item: AgendaItem, wanted: string, stored: string): boolean {
    const { applied, started } = this.agenda.history(item);
    const hasFileChanged = item.origin === 'list' ? typeof started === 'string' : started !== wanted;
    if (!hasFileChanged) return true;
    // A new secret undoes nothing, and a new server has a schedule that nobody has chosen.
    if (isSecret(item) || (isPoolWide(item) && applied === undefined)) return false;
    return stored !== (applied ?? initialForm(item, this.agenda.pool));
  }

  /** A key whose secret is unknown need not be created if it is not to work. */
  #isKeyToLeaveOut(item: AgendaItem): boolean {
    if (item.kind !== 'key' || item.field !== EXISTS || isInPool(item, this.agenda.pool)) return false;
    const isDisabled = this.agenda.wanted(sibling(item, 'disabled')) === true;
    return (item.value as AccessKeyValue)?.secret === undefined && isDisabled;
  }

  #decideLeftOver(item: AgendaItem): PlannedStep | undefined {
    const { agenda, ledger } = this;
    const verdict = judgeLeftOver(item, this.#parent(item), agenda);
    if (verdict.outcome === 'gone' || verdict.outcome === 'kept') ledger.release(item);
    if (!('change' in verdict)) return undefined;

    const step = { item, change: verdict.change, state: 'left-over' } as const;
    if (verdict.outcome === 'pruned') return step;
    this.#tell(verdict.outcome === 'kept' ? 'kept' : 'left-over', step, { reason: verdict.reason });
    if (agenda.mode.prune && agenda.manages(item)) this.unapplied.add(describeSubject(item));
    return undefined;
  }

  /** Reports why a step cannot be carried out, if so. */
  #isPossible(step: PlannedStep): boolean {
    const { item, change } = step;
    const absent = change.needs?.find((subject) => !isInPool(sibling(subject, EXISTS), this.agenda.pool));
    // What has failed may have been a limit on this access.
    if (this.#hasFailed && change.grants === true && !this.agenda.mode.dryRun) {
      this.fail(step, new OperatingError('ECANCELED', 'an earlier change has failed'));
    } else if (absent !== undefined && this.agenda.get(sibling(absent, EXISTS))?.origin === 'file') {
      this.#tell('skipped', step, { reason: `It needs the ${describeSubject(absent)}.` });
    } else if (absent !== undefined) {
      const reference =
        this.agenda.get(sibling(item, absent.kind, absent.name)) ?? this.agenda.get(sibling(item, 'owner'));
      const error = new OperatingError('EINVAL', `neither the file nor the pool has the ${describeSubject(absent)}`);
      this.fail({ ...step, item: { ...item, line: reference?.line ?? item.line } }, error);
    } else if (change.refusal) {
      this.fail(step, new OperatingError(step.state === 'left-over' ? 'EBUSY' : 'EINVAL', change.refusal));
    } else {
      return true;
    }
    return false;
  }

  /** Returns the entries that a step changes, each with its value afterwards. */
  results({ item, change }: PlannedStep): [AgendaItem, unknown][] {
    const covered = (change.covers ?? []).flatMap((entry) => this.agenda.get(entry) ?? []);
    const others = covered.filter((each) => each !== item).map((each): [AgendaItem, unknown] => [each, each.value]);
    return [[item, item.value], ...others];
  }

  /** Takes note that a step was carried out. @param warnings those of its operations */
  succeed(step: PlannedStep, warnings: readonly string[]): void {
    const { item, change } = step;
    const { values } = this.agenda.pool;
    if (item.field === EXISTS && step.state === 'left-over') values.deleteSubject(item);
    for (const [entry, value] of change.implies ?? []) values.set(entry, value);
    for (const [entry, value] of this.results(step)) {
      values.set(entry, value);
      if (entry !== item) this.#covered.add(entry);
    }

    this.#tell('changed', step);
    const own = change.warning ? [`${change.warning}.`] : [];
    for (const reason of [...own, ...warnings]) this.#tell('warning', step, { reason });
  }

  fail(step: PlannedStep, error: OperatingError): void {
    this.#hasFailed ||= step.state !== 'left-over';
    this.unapplied.add(describeSubject(step.item));
    this.#tell('failed', step, { reason: describeError(error), code: error.code });
  }
}

/** What becomes of an entry that has left the file. */
type LeftOverVerdict =
  /** `gone`: the pool has nothing of the file's any more. `unnoticed`: the entry waits for its subject's removal. */
  | { readonly outcome: 'gone' | 'unnoticed' }
  /** `named`: the entry stays a left-over. `kept`: it stays, and no file manages it. */
  | {
      readonly outcome: 'named' | 'kept' | 'pruned';
      readonly change: EntryChange;
      readonly reason: string | undefined;
    };

function reasonToKeep(item: AgendaItem, agenda: Agenda): string | false {
  const own = getField(item).keeps?.(item, agenda) ?? false;
  if (own !== false || item.field !== EXISTS) return own;
  const keys = item.kind === 'user' ? listUserKeys(item.name, agenda) : [];
  return agenda.isSharedWithOtherFile(item, keys) && 'Another file manages a part of it.';
}

/**
 * Decides whether a left-over is gone, reported, kept or pruned. It does no I/O.
 * @param parent the entry of the subject or rule to which this one belongs, and which the pool has
 */
function judgeLeftOver(item: AgendaItem, parent: ConfigEntryName | undefined, agenda: Agenda): LeftOverVerdict {
  const { applied } = agenda.history(item);
  const initial = initialForm(item, agenda.pool);
  const hasLeftNothing = agenda.manages(item) && (applied ?? initial) === initial;
  if (hasLeftNothing || storedForm(item, agenda.pool) === initial) return { outcome: 'gone' };

  const field = getField(item);
  const change = field.change(item, item.value, agenda);
  const isOrphan = parent !== undefined && agenda.get(parent)?.origin !== 'file';
  const awaitsParent = isOrphan && agenda.manages(parent);
  // A subject that has left the file keeps its protections for as long as it exists.
  if (isOrphan && change.restricts !== true) {
    return { outcome: agenda.isPruning && !awaitsParent ? 'gone' : 'unnoticed' };
  }

  // A start grants nothing by pruning, because its file may be cut short. It also leaves a rule that a command has
  // added.
  const mayPrune = agenda.isPruning && (!agenda.mode.atStart || (change.grants !== true && agenda.manages(item)));
  const isPrunable = mayPrune && (!awaitsParent || onlyRestricts(change));
  if (!isPrunable) return { outcome: 'named', change, reason: field.effect?.(item, agenda) };
  const reason = reasonToKeep(item, agenda);
  return reason === false ? { outcome: 'pruned', change, reason: undefined } : { outcome: 'kept', change, reason };
}
