/**
 * Compares the file, the record and the pool, entry by entry, and decides what is done. README.md has the rules. The
 * planner does no I/O: its caller carries out each step and reports the result, on which the later decisions depend.
 */
import { OperatingError } from '../../base/errors.js';
import type { ManagedEntry } from '../../pool/managed-entries.js';
import { LIST_ITEMS, type AccessKeyValue } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import { findConflict, findRival, itemsOfList } from './conflicts.js';
import {
  describeSubject,
  EXISTS,
  outlivesSubject,
  sibling,
  subjectId,
  type ConfigEntryName,
  type FileContents,
  type ApplyFinding,
  type Subject,
} from './entries.js';
import { onlyRestricts, type EntryChange } from './field.js';
import { getField, isCredential, isInPool, parentEntry, recordedForm, storedForm } from './fields.js';
import type { ApplyLedger } from './ledger.js';
import { judgeLeftOver } from './left-overs.js';

/** A change that the planner has decided on. `state` says why the entry needs it. */
export interface PlannedStep {
  readonly item: AgendaItem;
  readonly change: EntryChange;
  readonly state: NonNullable<ApplyFinding['state']>;
}

const REVOKED = 'It was revoked, so change it in the file or remove it there.';
const DRIFTED = 'The pool was changed by other means, which only "ostraka apply" overrides.';
const OVERRIDDEN = 'Another version of the file was applied since, which only "ostraka apply" overrides.';

/** Turns an error into sentences. */
function describeError({ message, hint }: OperatingError): string {
  const cause = `${message.charAt(0).toUpperCase()}${message.slice(1).replace(/\.$/, '')}.`;
  return hint === undefined ? cause : `${cause} ${hint}`;
}

export class Planner {
  unchanged = 0;
  /** An entry that may have been meant to take access away is not in force. */
  lacksRestriction = false;
  /** The subjects of which the file asks something that the pool has not got, apart from mere drift. */
  readonly unapplied = new Set<string>();
  /** The subjects with a failure that holds up other changes, each with whether it was to restrict access. */
  readonly #broken = new Map<string, boolean>();
  readonly #failedSubjects = new Set<string>();
  /** The entries that need no decision of their own. */
  readonly #covered = new Set<AgendaItem>();

  constructor(
    private readonly agenda: Agenda,
    private readonly ledger: ApplyLedger,
    mistakes: FileContents['mistakes'],
    private readonly report: (finding: ApplyFinding) => void,
  ) {
    for (const mistake of mistakes) {
      this.#noteFailure(mistake, mistake.restricts, !mistake.isIsolated);
    }
  }

  /** Refuses the entries that contradict another file. This comes first, so that their subjects get no grants. */
  refuseConflicts(items: readonly AgendaItem[]): void {
    for (const item of items) {
      const conflict = findConflict(item, items, this.agenda);
      if (conflict === undefined) continue;
      const { change, error } = conflict;
      this.#noteFailure(item, change.restricts === true, true);
      this.#tell('failed', { item, change, state: 'changed' }, { reason: describeError(error), code: error.code });
      this.#covered.add(item);
      for (const each of itemsOfList(item, items)) this.#covered.add(each);
    }
  }

  #noteFailure(subject: Subject, restricts: boolean, blocksOthers: boolean): void {
    const id = subjectId(subject);
    this.unapplied.add(describeSubject(subject));
    this.#failedSubjects.add(id);
    if (blocksOthers) this.#broken.set(id, restricts || this.#broken.get(id) === true);
    if (restricts && isInPool(sibling(subject, EXISTS), this.agenda.pool)) this.lacksRestriction = true;
  }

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
      if (item.origin === 'file') this.ledger.noteSkipped(item);
      else this.ledger.release(item);
      return undefined;
    }
    if (item.field in LIST_ITEMS) {
      this.#decideList(item);
      return undefined;
    }

    const step = item.origin === 'record' ? this.#decideLeftOver(item) : this.#decideWanted(item);
    return step !== undefined && this.#isPossible(step) ? step : undefined;
  }

  /** A list counts as applied once its items are, so that the next start completes an interrupted one. */
  #decideList(item: AgendaItem): void {
    if (item.origin === 'record') {
      if (this.agenda.prunes(item)) this.ledger.release(item);
    } else if (!this.#failedSubjects.has(subjectId(item))) {
      this.ledger.noteUnchanged(item, recordedForm(item, item.value));
    }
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
    if (this.#isKeyToLeaveOut(item)) {
      ledger.noteSkipped(item);
      return undefined;
    }

    const history = ledger.history(item);
    const change = getField(item).change(item, item.value, agenda);
    const hasDrifted = history.applied !== undefined && history.applied !== stored;
    const isNew = item.field === EXISTS && !isInPool(item, agenda.pool);
    const plainState = isNew ? 'created' : 'changed';
    const step = { item, change, state: hasDrifted ? 'drifted' : plainState } as const;

    const isRevoked = isCredential(item) && (history.applied === wanted || agenda.hadValue(item, item.value));
    if (isRevoked && agenda.mode.prune && !agenda.mode.atStart) {
      const warning = 'it was revoked, and works again because the file has it';
      return { ...step, change: { ...change, warning } };
    }
    if (!isRevoked && this.#mayChange(step, history, wanted)) {
      const rival = findRival(item, agenda);
      const warning = `the file "${rival}" has another value for this, and no longer manages it`;
      return rival === undefined ? step : { ...step, change: { ...change, warning } };
    }

    const cause = hasDrifted ? DRIFTED : OVERRIDDEN;
    this.#tell('skipped', { ...step, state: 'drifted' }, { reason: isRevoked ? REVOKED : cause });
    if (history.applied !== wanted) this.unapplied.add(describeSubject(item));
    ledger.noteSkipped(item);
    return undefined;
  }

  /** A key whose secret is unknown need not be created if it is not to work. */
  #isKeyToLeaveOut(item: AgendaItem): boolean {
    if (item.kind !== 'key' || item.field !== EXISTS || isInPool(item, this.agenda.pool)) return false;
    const isDisabled = this.agenda.wanted(sibling(item, 'disabled')) === true;
    return (item.value as AccessKeyValue)?.secret === undefined && isDisabled;
  }

  /** A command corrects all drift. A start follows only the changes of its own file, and revives nothing (I20). */
  #mayChange({ item, change, state }: PlannedStep, { applied, started }: ManagedEntry, wanted: string): boolean {
    if (!this.agenda.mode.atStart) return true;
    // If another file has set the value, going back to the server's file must still close what that one has opened.
    if (state !== 'drifted') return started !== wanted || onlyRestricts(change);
    if (started === wanted) return false;
    const hasFileChanged = started === null || applied !== wanted;
    // A secret that the key has never had revives nothing.
    return hasFileChanged && (change.grants !== true || isCredential(item));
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

  /** Reports why a step cannot be carried out, if so. A failure holds up only what would be unsafe without it (I16). */
  #isPossible(step: PlannedStep): boolean {
    const { item, change } = step;
    const { needs = [], grants = false, restricts = false } = change;
    const absent = needs.find((subject) => !isInPool(sibling(subject, EXISTS), this.agenda.pool));
    const blocks = (subject: Subject): boolean => {
      const wasToRestrict = this.#broken.get(subjectId(subject));
      return grants && wasToRestrict !== undefined && (wasToRestrict || !restricts);
    };
    const broken = [item, ...needs].find(blocks);
    const hasFailed = absent !== undefined && this.#failedSubjects.has(subjectId(absent));

    if (broken !== undefined || hasFailed) {
      const cause = describeSubject(broken ?? absent ?? item);
      this.fail(step, new OperatingError('ECANCELED', `another entry of the ${cause} was refused`));
    } else if (absent !== undefined && this.agenda.get(sibling(absent, EXISTS))?.origin === 'file') {
      this.#tell('skipped', step, { reason: `It needs the ${describeSubject(absent)}.` });
      this.ledger.noteSkipped(item);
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
    const { grants = false, restricts = false } = step.change;
    this.#noteFailure(step.item, restricts, restricts || !grants);
    this.#tell('failed', step, { reason: describeError(error), code: error.code });
  }
}
