/**
 * A transfer that a command watches. It belongs to the command's connection, and ends with it. `backup-more` fetches
 * its progress and its outcome, and `stream-exchange` carries the bytes between its pipes and the command's standard
 * streams.
 */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { about, count, flag, type Infer, texts } from '../../base/data/schemas.js';
import { asOperatingError, type OperatingError, refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { transferProgressSchema } from '../../copies/backup/common/backup-report.js';
import type { BackupService } from '../../copies/backup/backup-service.js';
import { TransferMeter } from '../../copies/backup/common/meter.js';
import * as results from '../../copies/backup/common/results.js';
import { BytePipe, isPieces } from '../../copies/backup/transfer/byte-pipe.js';
import type { OperationContext } from '../api/operation-context.js';
import { CONTROL_LINE_BYTES_MAX } from '../limits.js';

/** The longest wait for an answer, and so the interval at which the command learns of progress. */
const WAIT_MS = 200;

const outcomeSchema = v.object({
  sent: v.optional(results.sendResultSchema),
  received: v.optional(results.receiveResultSchema),
  ran: v.optional(results.runResultSchema),
  checked: v.optional(results.checkResultSchema),
  forgot: v.optional(v.object({ removed_points: count, notes: texts })),
  put_back: v.optional(results.putBackResultSchema),
  served: v.optional(results.serveResultSchema),
});
export type TransferOutcome = Infer<typeof outcomeSchema>;

/** One answer about a transfer: its progress and, at the end, its outcome. */
export const transferPageSchema = v.object({
  progress: transferProgressSchema,
  done: flag,
  outcome: about(
    'The result of the work. It is null until the work is done, and then has the field of its kind.',
    v.nullable(outcomeSchema),
  ),
});
export type TransferPage = Infer<typeof transferPageSchema>;

/** The schema of raw bytes, which only the control socket can carry. */
export const bytes = v.custom<Buffer[]>(isPieces);

/** The answer to a request that exchanges the bytes of a transfer with the command. */
export const exchangedSchema = v.object({
  progress: transferProgressSchema,
  data: v.optional(bytes),
  has_room: about('The next request may bring data.', flag),
  ended: about('The work has ended, and all its output was fetched.', flag),
});

type Act = (
  work: Parameters<Parameters<BackupService['perform']>[1]>[0],
  pipes: Pick<TransferTask, 'input' | 'output'>,
) => Promise<TransferOutcome>;

const tasks = new WeakMap<AbortSignal, TransferTask>();

export class TransferTask {
  readonly input = new BytePipe();
  readonly output = new BytePipe();
  readonly #meter: TransferMeter;
  #end: { readonly outcome: TransferOutcome } | { readonly failure: OperatingError } | undefined;

  private constructor(private readonly clock: Clock) {
    this.#meter = new TransferMeter(clock);
  }

  /** Returns the first page at once. */
  static begin({ backups, clock }: OperationContext, connection: AbortSignal, act: Act): TransferPage {
    const last = tasks.get(connection);
    if (last !== undefined && last.#end === undefined) refuse('EBUSY', 'this connection already has a transfer');
    const task = new TransferTask(clock);
    tasks.set(connection, task);

    const perform: Parameters<BackupService['perform']>[1] = (work) => {
      work.signal.addEventListener('abort', () => {
        for (const pipe of [task.input, task.output]) pipe.fail(asOperatingError(work.signal.reason));
      });
      return act(work, task).then((outcome) => (task.#end = { outcome }));
    };
    void backups
      .perform(connection, perform, task.#meter)
      .catch((thrown: unknown) => (task.#end = { failure: asOperatingError(thrown) }))
      .finally(() => task.output.end());
    return { progress: task.#meter.report(), done: false, outcome: null };
  }

  static of(connection: AbortSignal): TransferTask {
    return tasks.get(connection) ?? refuse('EINVAL', 'this connection has started no transfer');
  }

  /**
   * @throws the error of the work. A caller that does not know the field `incomplete` must not take such an outcome for
   * a success.
   */
  async page(takesIncomplete: boolean): Promise<TransferPage> {
    await this.#until(() => false);
    if (this.#end !== undefined && 'failure' in this.#end) throw this.#end.failure;
    const { sent, received, ran, put_back: putBack } = this.#end?.outcome ?? {};
    const incomplete = (sent ?? received ?? ran ?? putBack)?.incomplete;
    if (incomplete !== undefined && !takesIncomplete) {
      const paths = incomplete.paths.map((path) => JSON.stringify(path)).join(', ');
      refuse(results.INCOMPLETE, `all but ${plural(incomplete.count, 'file')} arrived whole: ${paths}`);
    }
    return { progress: this.#meter.report(), done: this.#end !== undefined, outcome: this.#end?.outcome ?? null };
  }

  /** @param waits the command has nothing more to bring, so the answer may wait for output */
  async exchange(
    data: readonly Buffer[] | undefined,
    ends: boolean,
    waits: boolean,
  ): Promise<Infer<typeof exchangedSchema>> {
    const { input, output } = this;
    // The pipe may be full again by now only if the command has ignored `has_room`.
    if (data !== undefined && input.isFull) refuse('EPROTO', 'the transfer has no room for this data');
    input.push(data ?? []);
    if (ends) input.end();
    await this.#until(() => output.bytes > 0 || (!waits && !input.isFull));

    const pieces = output.take(CONTROL_LINE_BYTES_MAX);
    const progress = this.#meter.report();
    return {
      progress,
      data: pieces.length > 0 ? pieces : undefined,
      has_room: !input.isFull,
      ended: this.#end !== undefined && output.bytes === 0,
    };
  }

  /** Waits until a condition holds, the work has ended, or WAIT_MS have passed. */
  #until(holds: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        for (const stop of stops) stop();
        resolve();
      };
      const look = (): void => {
        if (this.#end !== undefined || holds()) done();
      };
      const stops = [this.clock.after(WAIT_MS, done), this.input.watch(look), this.output.watch(look)];
      look();
    });
  }
}
