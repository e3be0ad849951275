/** Shows the answers of a cluster's partitions side by side, and derives one exit code from them. */
import {
  commonError,
  type PartitionCoverage,
  emptyPartitionCoverage,
  fanOut,
  isNotHere,
  numbersBelow,
  recordOutcome,
} from '../../admin/api/fan-out.js';
import { unwrapPartitionAnswer } from '../../admin/client/all-partitions.js';
import { asFields } from '../../admin/monitoring/audit/filter.js';
import type { DaemonClient, ControlRequest, Requester } from '../../admin/operations.js';
import { type PartitionAnswer, PartitionAnswers } from '../../admin/partition-answers.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { refuse } from '../../base/errors.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { readDefinition } from '../../pool/config/pool-definition.js';
import { reviveError } from '../../base/serialised-error.js';
import { type CommandSession, createSession } from './command.js';
import { chooseExitCode, exitCodes } from './exit-codes.js';
import type { Cluster } from './partitions.js';
import { closing, type OpenedPool, withPool, type WithPoolOptions } from './with-pool.js';

/** Shows a command's result for one pool. It gets the session of one partition, or that of the command itself. */
export type Show = (session: CommandSession, client: DaemonClient, opened: OpenedPool) => Promise<unknown>;

interface Layout {
  /** The lines name their partitions themselves. Failures are then warnings, and the exit code is 1. */
  readonly isBrief?: boolean;
  /** `show` is also called for a partition that does not have what the request names. */
  readonly showsAbsent?: boolean;
}

interface Shown {
  readonly document: unknown;
  readonly exitCode: number;
}

/**
 * Returns the one exit code that stands for all partitions. A missing partition matters most, and a fault that remains
 * in one more than a repair in another.
 */
export function exitCodeOfPartitions(
  { covered, missing }: PartitionCoverage<Pick<Shown, 'exitCode'>>,
  hasGaps: boolean,
  { isBrief }: Layout = {},
): number {
  const failure = [...missing.values()].at(-1);
  if (failure !== undefined) return isBrief === true ? exitCodes.failed.code : chooseExitCode(failure);
  const codes = [...covered.values()].map(({ exitCode }) => exitCode);
  if (hasGaps) codes.push(exitCodes.incomplete.code);
  return codes.find((code) => code !== 0 && code !== exitCodes.repaired.code) ?? Math.max(0, ...codes);
}

class Report {
  #hasPrinted = false;

  constructor(
    private readonly session: CommandSession,
    private readonly whole: Cluster,
    private readonly layout: Layout,
  ) {}

  /** Runs `work` with the session of a partition, whose texts get a heading. */
  async section(
    part: NonNullable<CommandSession['part']>,
    work: (session: CommandSession) => Promise<unknown>,
  ): Promise<Shown> {
    const { session, whole } = this;
    const { output } = session;
    let needsHeading = whole.partitions > 1 && this.layout.isBrief !== true;
    const own = output.forPart(() => {
      if (!needsHeading) return;
      if (this.#hasPrinted) output.line();
      output.remark(output.colours.bold(`Partition ${whole.cluster}.${part.partition}:`));
      needsHeading = false;
      this.#hasPrinted = true;
    });
    const pool = partitionName(whole.cluster, part.partition);
    const ownSession = createSession({ ...session, pool, output: own, partitions: 'one', whole: undefined, part });
    try {
      await work(ownSession);
      return { document: own.document, exitCode: Number(process.exitCode ?? 0) };
    } finally {
      process.exitCode = undefined;
      own.endProgress();
      // The next partition must not ask for the key again.
      if (ownSession.unlocked !== undefined) session.unlocked = ownSession.unlocked;
    }
  }

  /** @throws OperatingError if all partitions have the same one */
  finish(coverage: PartitionCoverage<Shown>, gaps: readonly string[] = []): void {
    const { output, title } = this.session;
    const { cluster } = this.whole;
    const isBrief = this.layout.isBrief === true;
    const common = commonError(coverage);
    if (common !== undefined && !isBrief) throw common;
    const partitions = [...coverage.covered].map(([partition, { document }]) => {
      const fields = Array.isArray(document) ? { items: document } : asFields(document);
      return { pool: partitionName(cluster, partition), partition, ...fields };
    });
    const failed = [...coverage.missing].map(([partition, error]) => ({
      pool: isBrief ? partitionName(cluster, partition) : `${cluster}.${partition}`,
      error,
    }));
    output.result({
      cluster,
      partitions,
      failed: failed.map(({ pool, error }) => ({ pool, error: error.message })),
      gaps: gaps.length === 0 ? undefined : gaps,
    });
    output.warnings(gaps);
    for (const { pool, error } of failed) {
      if (isBrief) {
        output.warning(`"${title}" failed for pool "${pool}": ${error.message}`);
      } else {
        output.note(`The command has failed for partition ${pool}:`);
        output.error(error);
      }
    }
    process.exitCode = exitCodeOfPartitions(coverage, gaps.length > 0, this.layout) || undefined;
  }
}

/** @throws OperatingError ENOTCONN if the node does not run */
async function connect({ remote, folders }: CommandSession, pool: string): Promise<DaemonClient> {
  if (remote !== undefined) return remote(pool);
  const client = await reachDaemon(folders, await readDefinition(folders, pool));
  return client ?? refuse('ENOTCONN', `the node does not serve pool "${pool}"`);
}

/**
 * Shows what the node has answered for a partition. Further requests, as for the progress of a job, go to its leader.
 */
async function showAnswer(
  session: CommandSession,
  answer: PartitionAnswer,
  show: Show,
  { showsAbsent }: Layout,
): Promise<void> {
  const { error } = answer.first;
  const isUnasked = error !== undefined && (isNotHere(error) ? showsAbsent !== true : error.code === 'ENOTCONN');
  if (isUnasked) throw reviveError(error);
  let leader: DaemonClient | undefined;
  const request = async (sent: ControlRequest): Promise<unknown> => {
    const step = answer.take(sent);
    if (step !== undefined) return unwrapPartitionAnswer(await step);
    leader ??= await connect(session, session.pool);
    return leader.request(sent);
  };
  const client = { request: request as Requester, close: () => leader?.close() };
  await closing(client, () => show(session, client, { unmounted: false }));
  const last = await answer.last();
  if (last.error !== undefined && !isNotHere(last.error)) throw reviveError(last.error);
}

/**
 * Runs `show`, which sends `request` and prints the answer. For a whole cluster the node gets that request once, and
 * `show` prints the answer of each partition.
 */
export async function forPartitions(
  session: CommandSession,
  request: ControlRequest,
  show: Show,
  options: WithPoolOptions & Layout = {},
): Promise<void> {
  const { whole, output } = session;
  if (whole === undefined) {
    await session.open((client, opened) => show(session, client, opened), options);
    return;
  }
  const report = new Report(session, whole, options);
  const coverage = emptyPartitionCoverage<Shown>();
  const showAll = async (node: Pick<DaemonClient, 'request'>): Promise<readonly string[]> => {
    const answers = new PartitionAnswers(node, request, session.onlyPartitions);
    let previous = -1;
    for await (const answer of answers) {
      const { partition } = answer.first;
      if (partition <= previous) {
        output.note('Buckets have changed their partitions meanwhile, so the command runs once more.');
      }
      previous = partition;
      const shown = report.section(answer.first, (own) => showAnswer(own, answer, show, options));
      await recordOutcome(coverage, partition, shown);
    }
    return answers.gaps;
  };
  const gaps = await withPool(session, session.pool, session.title, showAll);
  report.finish(coverage, gaps);
}

/**
 * Runs `work` for each partition that the command covers, in turn. This is for work that the command does itself, such
 * as a repair while all nodes are stopped.
 */
export async function inEachPartition(
  session: CommandSession,
  work: (session: CommandSession) => Promise<unknown>,
  layout: Layout = {},
): Promise<void> {
  const { whole } = session;
  if (whole === undefined) {
    await work(session);
    return;
  }
  const report = new Report(session, whole, layout);
  const partitions = (): number[] => numbersBelow(whole.partitions);
  report.finish(await fanOut({ partitions, order: 'in-turn' }, (partition) => report.section({ partition }, work)));
}
