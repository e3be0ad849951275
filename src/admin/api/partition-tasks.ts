/**
 * Runs a request in all partitions, and hands their answers out page by page. A request that changes something goes on
 * when its caller has gone, so that an interruption does not leave it done in only some partitions.
 */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import type { Log } from '../../base/log.js';
import { serialiseError } from '../../base/serialised-error.js';
import { fanOut, isNotHere, numbersBelow } from './fan-out.js';
import { type AnyRequest, type ParsedRequest, type OperationCall, isChange, type Partitions } from './operation.js';
import { PagedTask } from './paged-task.js';
import type { PartitionsPage, PartitionStep } from './partitions-page.js';

/** Each task takes one of the connections that a leader accepts. */
const TASKS_MAX = 16;

type Totals = Omit<PartitionsPage, 'items' | 'done'>;
type Task = PagedTask<PartitionStep, Totals>;
const NO_TOTALS: Totals = { covered: [], absent: [], missing: [], gaps: [] };

/** Takes all steps in one partition, and returns its mark. */
async function runSteps(
  { operation, request }: ParsedRequest,
  ask: (sent: AnyRequest) => Promise<unknown>,
  report: (step: Pick<PartitionStep, 'answer' | 'next'>) => Promise<void>,
): Promise<string | undefined> {
  const { steps } = operation;
  let mark: string | undefined;
  let answer = await ask(request);
  for (;;) {
    mark ??= operation.mark?.(answer, request);
    const next = steps?.next(answer, request);
    await report({ answer, next: next && steps?.verb });
    if (steps === undefined || next === undefined) return mark;
    answer = await ask({ ...next, verb: steps.verb }).catch((thrown: unknown) => {
      const fields = steps.afterError?.(asOperatingError(thrown));
      if (fields === undefined) throw thrown;
      return ask({ ...fields, verb: steps.verb });
    });
  }
}

async function runEverywhere(
  call: ParsedRequest,
  partitions: Partitions,
  report: (step: PartitionStep) => Promise<void>,
): Promise<Totals> {
  const { operation, request } = call;
  const plan = await operation.plan?.(request, partitions);
  const runIn = async (partition: number): Promise<string | undefined> => {
    try {
      const fields = plan?.fieldsFor(partition);
      const own = { operation, request: { ...request, ...fields } };
      return await runSteps(
        own,
        (sent) => partitions.ask(partition, sent),
        (step) => report({ partition, fields, ...step }),
      );
    } catch (thrown) {
      await report({ partition, error: serialiseError(asOperatingError(thrown)) });
      throw thrown;
    }
  };
  const order = operation.steps === undefined ? 'together' : 'in-turn';
  const wanted = (): number[] =>
    numbersBelow(partitions.count()).filter((each) => partitions.only?.includes(each) ?? true);
  const runPass = () => fanOut({ partitions: wanted, order }, runIn);
  const first = await runPass();
  const marks = new Set(first.covered.values());
  const { covered, absent, missing } = marks.size > 1 ? await runPass() : first;
  return {
    covered: [...covered.keys()],
    absent: [...absent.keys()],
    missing: [...missing.keys()],
    gaps: plan?.gaps ?? [],
  };
}

export class PartitionTasks {
  readonly #last = new WeakMap<AbortSignal, Task>();
  readonly #running = new Set<AbortController>();
  /** The changes that no caller reads any more, by their operations. A repeated command waits for them. */
  readonly #abandoned = new Map<string, Promise<void>>();

  constructor(
    private readonly clock: Clock,
    private readonly log: Log,
  ) {}

  /**
   * Resolves with the first page.
   * @param reach returns connections to the partitions that last until the signal aborts
   */
  begin(call: OperationCall, reach: (ended: AbortSignal) => Partitions): Promise<PartitionsPage> {
    const { operation, connection } = call;
    if (this.#running.size >= TASKS_MAX) refuse('EBUSY', `${TASKS_MAX} requests for all partitions are in progress`);
    this.#last.get(connection)?.cancel(new OperatingError('ECANCELED', 'the command has started another task'));
    const ending = new AbortController();
    this.#running.add(ending);
    const partitions = reach(ending.signal);
    const task: Task = new PagedTask(this.clock, NO_TOTALS, (own) => this.#run(own, call, partitions));
    this.#last.set(connection, task);
    const leave = (): void => task.cancel(new OperatingError('ECANCELED', 'the command has ended'));
    connection.addEventListener('abort', leave);
    if (connection.aborted) leave();
    void task.cancelled.then(() => {
      if (!isChange(call)) ending.abort();
      else if (this.#running.has(ending)) this.#abandoned.set(operation.name, task.ended);
    });
    void task.ended.then(() => {
      connection.removeEventListener('abort', leave);
      this.#running.delete(ending);
      ending.abort();
    });
    return this.more(connection);
  }

  async more(connection: AbortSignal): Promise<PartitionsPage> {
    const task = this.#last.get(connection) ?? refuse('EINVAL', 'this connection has started no task');
    const { items, state, done } = await task.page();
    return { items, done, ...(done ? state : NO_TOTALS) };
  }

  /** Ends all work at its present step. */
  close(): void {
    for (const ending of this.#running) ending.abort();
  }

  async #run(task: Task, call: OperationCall, partitions: Partitions): Promise<void> {
    const { name } = call.operation;
    let hasReader = true;
    void task.cancelled.then(() => (hasReader = false));
    await this.#abandoned.get(name);
    task.state = await runEverywhere(call, partitions, async (step) => {
      const { partition, error } = step;
      if (hasReader) {
        task.add(step);
        await task.pace().catch(ignoreCodes('ECANCELED'));
      } else if (isChange(call) && error !== undefined && !isNotHere(error)) {
        this.log('warn', `the request ${name} has failed in partition ${partition}: ${error.message}`);
      }
    });
  }
}
