/**
 * Makes the statements of a file true, through the operations of the admin table. The pool records each statement that
 * has held. If such a statement no longer holds, somebody has undone it, and the start of a server leaves it so (I20).
 * A run that was interrupted is completed by the next.
 */
import { FILE_FACTS_MAX } from '../../../admin/limits.js';
import type { Client } from '../../../admin/operations.js';
import { asOperatingError, refuse, type OperatingError } from '../../../base/errors.js';
import { pathOfFile } from '../../input/saved-file.js';
import type { Output } from '../../shared/output.js';
import { denyingSubjects } from './account-statements.js';
import { refuseMistakes, withPlace, type Config } from './config-file.js';
import { planOf, type Plan } from './plan.js';
import { EXISTENCE, factOf, type Claim, type Statement } from './statement.js';
import { sentenceOf, type Mistake } from './yaml-file.js';

export interface ApplyOptions {
  /** A server is starting, and nobody has asked for the file's state just now. */
  readonly atStart?: boolean;
  readonly dryRun?: boolean;
  readonly coversCluster?: boolean;
}

type Change = Pick<Statement, 'line' | 'subject' | 'action'>;
type Omission = Change & { readonly reason: string };

export interface Applied {
  readonly changes: Change[];
  readonly skipped: Omission[];
  readonly failed: Omission[];
  readonly warnings: string[];
  /** The first error of a change. */
  error?: OperatingError;
}

type IsRecorded = (claim: Claim) => boolean;

interface Situation {
  readonly isRecorded: IsRecorded;
  readonly atStart: boolean;
  /** The policies and groups whose removal could give access. */
  readonly denying: ReadonlySet<string>;
}

interface Step {
  readonly statement: Statement;
  readonly holds: boolean;
}

const changeOf = ({ line, subject, action }: Statement): Change => ({ line, subject, action });

async function readRecord(
  client: Client,
  { statements }: Plan,
  startFile: Claim,
  atStart: boolean,
): Promise<IsRecorded> {
  const claims = statements.flatMap((each) => [each, each.removes?.item ?? each.overwrites ?? []].flat());
  claims.push(startFile);
  if (claims.length > FILE_FACTS_MAX) {
    refuse('EINVAL', `the file says more than ${FILE_FACTS_MAX} things`, 'Divide it into several files.');
  }
  const { known, lost } = await client.request({ verb: 'apply-record', facts: claims.map(factOf) });
  if (lost && atStart) {
    refuse(
      'EBADMSG',
      'the pool cannot read which parts of the file were applied before',
      'Start without --config, remove from the file what you have revoked, and run "ostraka apply".',
    );
  }
  const facts = new Set(known);
  return (claim) => facts.has(factOf(claim));
}

/** Returns why a statement that does not hold is left so. */
function reasonToLeave(statement: Statement, { isRecorded, atStart, denying }: Situation): string | undefined {
  const { removes, overwrites, isCredential, mistake } = statement;
  // A file that gives a key to another user has a mistake, and revives nothing.
  if (isCredential && isRecorded(statement) && (atStart || !mistake)) {
    return 'It was revoked, so change it in the file or remove it there.';
  }
  // An item that no file has put into the list stays until the list is edited, and for good if it denies.
  const isForeign = removes !== undefined && isRecorded(removes.list) && !isRecorded(removes.item);
  const removesForeign = isForeign && (isRecorded(removes.items) || denying.has(statement.aspect));
  const isRepeated = !isForeign && isRecorded(statement);
  const overwritesForeign = overwrites !== undefined && !isRecorded(overwrites);
  const isUndone = isRepeated || removesForeign || overwritesForeign;
  return atStart && isUndone ? 'The pool was changed by other means, which only "ostraka apply" overrides.' : undefined;
}

/** Decides what is done, what is left, and what the pool would refuse. */
function decide({ statements, existing }: Plan, situation: Situation) {
  const steps: Step[] = [];
  const skipped: Omission[] = [];
  const mistakes: Mistake[] = [];
  const defined = new Set([...existing, ...statements.map(({ subject }) => subject)]);
  const absent = new Set<string>();
  for (const statement of statements) {
    const { subject, line, needs = [], mistake } = statement;
    if (absent.has(subject)) continue;
    const holds = statement.holds === 'if-recorded' ? situation.isRecorded(statement) : statement.holds;
    if (holds) {
      steps.push({ statement, holds });
      continue;
    }

    const lacking = needs.find((each) => absent.has(each));
    const reason = lacking === undefined ? reasonToLeave(statement, situation) : `It needs the ${lacking}.`;
    if (reason !== undefined) {
      skipped.push({ ...changeOf(statement), reason });
      if (statement.aspect === EXISTENCE && !statement.exists) absent.add(subject);
      continue;
    }

    if (mistake) mistakes.push({ line, message: `${subject}: ${mistake}.` });
    for (const unknown of needs.filter((each) => !defined.has(each))) {
      const reference = statements.findLast((each) => each.subject === subject && each.needs?.includes(unknown));
      mistakes.push({ line: reference?.line ?? line, message: `neither the file nor the pool has the ${unknown}.` });
    }
    steps.push({ statement, holds });
  }
  return { steps, skipped, mistakes };
}

/** A failure costs only its subject, and what needs that (I16). Returns the statements that hold afterwards. */
async function carryOut(client: Client, steps: readonly Step[], applied: Applied): Promise<Statement[]> {
  const holding: Statement[] = [];
  const broken = new Set<string>();
  for (const { statement, holds } of steps) {
    const cause = [statement.subject, ...(statement.needs ?? [])].find((each) => broken.has(each));
    if (holds) {
      if (!broken.has(statement.subject)) holding.push(statement);
      continue;
    }
    try {
      if (cause !== undefined) refuse('ECANCELED', `an earlier change of the ${cause} has failed`);
      for (const request of statement.requests) await client.request(request);
      applied.changes.push(changeOf(statement));
      holding.push(statement);
      // If this run is killed, the next must still know that the operator may have revoked it since.
      if (statement.isCredential) {
        await client.request({ verb: 'apply-record', facts: [factOf(statement)], store: 'add' });
      }
    } catch (thrown) {
      applied.error ??= asOperatingError(thrown);
      applied.failed.push({ ...changeOf(statement), reason: sentenceOf(thrown) });
      broken.add(statement.subject);
    }
  }
  return holding;
}

/**
 * Prints the changes, and returns the warnings with them.
 * @throws OperatingError before it has changed anything
 */
export async function applyConfig(
  output: Output,
  client: Client,
  config: Config,
  options: ApplyOptions,
): Promise<Applied> {
  const { atStart = false, dryRun = false, coversCluster = false } = options;
  const plan = await planOf(client, config.sections, coversCluster);
  const startFile = { subject: 'server', aspect: 'file', value: pathOfFile(config.file) };
  const isRecorded = await readRecord(client, plan, startFile, atStart);
  const removesItems = plan.statements.some(({ removes }) => removes !== undefined);
  const denying = atStart && removesItems ? await denyingSubjects(client) : new Set<string>();
  const { steps, skipped, mistakes } = decide(plan, { isRecorded, atStart, denying });
  refuseMistakes(output, config.file, mistakes);

  const applied: Applied = { changes: [], skipped, failed: [], warnings: [] };
  if (dryRun) {
    applied.changes.push(...steps.filter(({ holds }) => !holds).map(({ statement }) => changeOf(statement)));
  } else {
    const holding = await carryOut(client, steps, applied);
    // After another file, the next start must still know that its own has not changed.
    const store = atStart || isRecorded(startFile) ? 'replace' : 'add';
    const claims = atStart ? [...holding, startFile] : holding;
    await client.request({ verb: 'apply-record', facts: claims.map(factOf), store }).catch((thrown: unknown) => {
      applied.warnings.push(`the pool has not recorded what was applied: ${sentenceOf(thrown)}`);
      // A pool that takes no changes must still serve reads.
      if (!atStart || applied.changes.length > 0) applied.error ??= asOperatingError(thrown);
    });
  }

  const telling =
    (outcome: string) =>
    ({ line, subject, action, reason }: Omission): Mistake => ({
      line,
      message: `${subject}: ${outcome} ${action}. ${reason.charAt(0).toUpperCase()}${reason.slice(1)}`,
    });
  const remarks = [
    ...config.warnings,
    ...plan.warnings,
    ...skipped.map(telling('did not')),
    ...applied.failed.map(telling('could not')),
  ];
  applied.warnings.push(...remarks.map((remark) => withPlace(config.file, remark)));
  output.lines(applied.changes.map(({ subject, action }) => `${subject}: ${action}`));
  return applied;
}
