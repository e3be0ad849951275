/**
 * Runs the check of an open pool as a job. The findings stay in memory until the next check, with the paths of the
 * affected files, and the command fetches them a page at a time. Repairs are allowed only while the pool is open
 * without a mount and without services.
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { OperatingError } from '../../base/errors.js';
import {
  check,
  repair,
  type PoolCheckOptions,
  type CheckPhase,
  type CheckReport,
} from '../../engine/durability/check/check.js';
import type { CheckFinding, FindingCode } from '../../engine/durability/check/finding.js';
import type { JobContext, JobKind, JobOptions } from '../../engine/durability/jobs/job.js';
import type { MetadataAudit } from '../../engine/durability/metadata/metadata-audit.js';
import {
  type MetadataReport,
  describeItem,
  buildMetadataReport,
  type MetadataItem,
} from '../../engine/durability/metadata/report.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import { namedFilesOfBlobs } from './blob-paths.js';
import { pathsByInode } from './inode-paths.js';

/** How much of each record is read: nothing, its header, or all of it. */
export type CheckDepth = 'none' | 'headers' | 'frames';

/** A finding as the command shows it. */
export interface FindingReport extends Omit<CheckFinding, 'code'> {
  readonly code: FindingCode | 'metadata';
  /**
   * The affected files, relative to the mount point, with one character for each byte. A blob can belong to several
   * files.
   */
  readonly paths: readonly string[];
}

/** The result of a check job. */
export interface PoolCheckResult {
  readonly position: number;
  readonly rows: number;
  readonly records: CheckReport['records'] | null;
  /** The number of findings before any repair, by code. */
  readonly counts: Readonly<Partial<Record<FindingReport['code'], number>>>;
  readonly total: number;
  readonly repaired: number;
  /** The number of findings left after the repair. Without a repair it equals `total`. */
  readonly left: number;
  /** Missing in the runs of format version 1. */
  readonly metadata?: MetadataReport;
}

/**
 * The lists of a check that the command can fetch. found: all findings; steps: the announced repairs; repaired: the
 * completed repairs, in order; left: the findings that remain.
 */
export type FindingList = 'found' | 'steps' | 'repaired' | 'left';

/** The findings in one answer. Each takes a few hundred bytes, and an answer is limited to 1 MiB. */
const PAGE_FINDINGS = 100;
/** The most paths that one finding lists. */
const PATHS_MAX = 8;
/**
 * How long a repair waits for the command to fetch its steps. The limit keeps a command that has exited from blocking
 * it.
 */
const FETCH_LIMIT_MS = 10_000;
const FETCH_POLL_MS = 20;

const PHASES: Readonly<Record<CheckPhase, string>> = {
  rows: 'reading every row of the index',
  names: 'names, directories and links',
  contents: 'file contents',
  blobs: 'blobs and their references',
  quotas: 'quotas',
  records: 'records on the disks',
};

export interface CheckJobOptions extends Pick<ServiceDependencies, 'index' | 'storage' | 'diskSet' | 'clock' | 'log'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'loans'>;
  readonly metadata: Pick<MetadataAudit, 'run'>;
  /** Writes an index backup. It is called before repairs. */
  readonly backUp: () => Promise<unknown>;
  /** The pool has no services and no writers, so repairs are allowed. */
  readonly quiet: boolean;
}

export class CheckJob {
  readonly #options: CheckJobOptions;
  readonly #lists: Record<FindingList, readonly FindingReport[]> = { found: [], steps: [], repaired: [], left: [] };
  /** The number of steps that a command has fetched. */
  #fetchedSteps = 0;

  constructor(options: CheckJobOptions) {
    this.#options = options;
  }

  /** The job's description for the `JobRunner`. */
  get kind(): JobKind {
    return {
      kind: 'check',
      priority: undefined,
      readsOnly: true,
      alwaysRecorded: true,
      check: (options, running) => {
        const { depth, repair: wantsRepair } = this.#checkOptions(options);
        if (running === undefined) return;
        const other = this.#checkOptions(running);
        if (depth !== other.depth || wantsRepair !== other.repair) {
          throw new OperatingError('EBUSY', 'a check with different options is already running', {
            hint: 'Wait until it ends. "ostraka status" shows its progress.',
          });
        }
      },
      run: (context) => this.#run(context),
    };
  }

  /** Returns one page of the findings of the last check. */
  findings(list: FindingList, from: number): { findings: readonly FindingReport[]; total: number } {
    const all = this.#lists[list];
    const findings = all.slice(from, from + PAGE_FINDINGS);
    if (list === 'steps') this.#fetchedSteps = Math.max(this.#fetchedSteps, from + findings.length);
    return { findings, total: all.length };
  }

  #checkOptions(options: JobOptions): { depth: CheckDepth; repair: boolean; says: boolean } {
    const { depth = 'headers', repair: wantsRepair = false, says = false } = options;
    if ((depth !== 'none' && depth !== 'headers' && depth !== 'frames') || typeof wantsRepair !== 'boolean') {
      throw new OperatingError(
        'EINVAL',
        'invalid check options: depth must be none, headers or frames, and repair must be a boolean',
      );
    }
    const { quiet, index } = this.#options;
    if (wantsRepair && !quiet) {
      throw new OperatingError('EBUSY', 'a pool cannot be repaired while it is in use', {
        hint: 'Unmount it first. A check without --repair works at any time.',
      });
    }
    if (wantsRepair && !index.writable) {
      throw new OperatingError(
        'EROFS',
        'the pool cannot be repaired, because it is read-only without a majority of its voters',
        {
          hint: 'Bring back its disks, or see "ostraka recover --help".',
        },
      );
    }
    return { depth, repair: wantsRepair, says: says === true };
  }

  async #run(context: JobContext): Promise<PoolCheckResult> {
    const { depth, repair: wantsRepair, says } = this.#checkOptions(context.options);
    const { index, storage, namespace, diskSet, clock } = this.#options;
    const { metadataStore, loans } = namespace;
    const { progress } = context;
    const { members } = diskSet.membership;
    const options: PoolCheckOptions = {
      index,
      clock,
      loans,
      disks: new Set(members.filter(({ role }) => role === 'data').map(({ number }) => number)),
      failedDisks: new Set(members.filter(({ state }) => state === 'failed').map(({ number }) => number)),
      ...(depth !== 'none' && { records: { storage, depth } }),
      progress: (phase, done, total) => {
        // Each phase has a rate of its own.
        if (progress.message !== PHASES[phase]) progress.restart(0, done);
        progress.message = PHASES[phase];
        progress.doneItems = done;
        progress.totalItems = total;
      },
      checkpoint: () => context.checkpoint(),
    };
    this.#lists.found = [];
    this.#lists.steps = [];
    this.#lists.repaired = [];
    this.#lists.left = [];
    this.#fetchedSteps = 0;
    const announce = async (steps: readonly FindingReport[]): Promise<void> => {
      for (const { code, message, repair: what } of steps) {
        this.#options.log('warn', `repair: ${message}: ${what ?? ''}`, { code });
      }
      this.#lists.steps = [...this.#lists.steps, ...steps];
      if (says) await this.#untilStepsFetched();
    };
    const metadata = await checkPoolMetadata(this.#options.metadata, context, wantsRepair ? announce : undefined);
    if (!wantsRepair) {
      const report = await check(options);
      this.#lists.found = [...metadata.found, ...(await this.#withPaths(report.findings))];
      return result(report, metadata, 0, report.total);
    }
    const announceSteps = async (steps: readonly CheckFinding[]): Promise<void> =>
      announce(await this.#withPaths(steps));
    // Restoring this backup undoes the repair.
    progress.message = 'backing up the index';
    await this.#options.backUp();
    const { before, repaired, after } = await repair({ ...options, metadataStore, announce: announceSteps });
    this.#lists.found = [...metadata.found, ...(await this.#withPaths(before.findings))];
    this.#lists.repaired = [...metadata.repaired, ...(await this.#withPaths(repaired))];
    this.#lists.left = [...metadata.left, ...(await this.#withPaths(after.findings))];
    return result(before, metadata, repaired.length, after.total);
  }

  /** Resolves when the command has fetched all steps, or after a timeout. */
  async #untilStepsFetched(): Promise<void> {
    const { clock } = this.#options;
    const end = clock.monotonicMs() + FETCH_LIMIT_MS;
    while (this.#fetchedSteps < this.#lists.steps.length && clock.monotonicMs() < end) await clock.sleep(FETCH_POLL_MS);
  }

  /** Adds the paths of the affected files to findings. A file without a name adds none. */
  async #withPaths(findings: readonly CheckFinding[]): Promise<FindingReport[]> {
    const { index, clock } = this.#options;
    const blobs = new Set(findings.flatMap(({ blob, ino }) => (blob !== undefined && ino === undefined ? [blob] : [])));
    const files = await namedFilesOfBlobs(index, clock, blobs, PATHS_MAX);
    const inos = new Set<number>();
    for (const { ino, parent } of findings) {
      for (const each of [ino, parent]) {
        if (each !== undefined) inos.add(each);
      }
    }
    const paths = await pathsByInode(index, clock, [...inos]);
    return findings.map((finding) => {
      const { ino, parent, name, blob } = finding;
      const folder = parent === undefined ? undefined : paths.get(parent);
      if (folder !== undefined && name !== undefined) {
        return { ...finding, paths: [folder === '' ? name : `${folder}/${name}`] };
      }
      let affected: readonly { readonly path?: string | null | undefined }[] = [];
      if (ino !== undefined) affected = [{ path: paths.get(ino) }];
      else if (blob !== undefined) affected = files.get(blob) ?? [];
      return { ...finding, paths: affected.map(({ path }) => path).filter((path) => typeof path === 'string') };
    });
  }
}

function result(
  { position, rows, records, counts, total }: CheckReport,
  metadata: CheckedMetadata,
  repaired: number,
  left: number,
): PoolCheckResult {
  const found = metadata.found.length;
  return {
    position,
    rows,
    records: records ?? null,
    counts: found === 0 ? counts : { ...counts, metadata: found },
    total: total + found,
    repaired: repaired + metadata.repaired.length,
    left: left + metadata.left.length,
    metadata: metadata.report,
  };
}

interface MetadataFinding extends Omit<CheckFinding, 'code'> {
  readonly code: 'metadata';
  readonly paths: readonly [];
}

/** The findings in the metadata files: all of them, those that were repaired, and those that remain. */
interface CheckedMetadata {
  readonly report: MetadataReport;
  readonly found: readonly MetadataFinding[];
  readonly repaired: readonly MetadataFinding[];
  readonly left: readonly MetadataFinding[];
}

/**
 * Checks the replicas, logs, superblocks and index backups, and optionally repairs them.
 * @param announce is given the repairs before they are made; without it nothing is repaired
 */
async function checkPoolMetadata(
  audit: Pick<MetadataAudit, 'run'>,
  context: JobContext,
  announce?: (steps: readonly MetadataFinding[]) => Promise<void>,
): Promise<CheckedMetadata> {
  const pause = (): Promise<void> => context.checkpoint();
  context.progress.message = 'replicas, logs, superblocks and backups of the index';
  const before = await audit.run({ repair: false, pause });
  const found = findingsOf(before, 'damaged');
  if (announce === undefined || found.length === 0) {
    return { report: buildMetadataReport(before), found, repaired: [], left: found };
  }
  await announce(found);
  const after = await audit.run({ repair: true, pause });
  return {
    report: buildMetadataReport(after),
    found,
    repaired: findingsOf(after, 'repaired'),
    left: findingsOf(after, 'damaged'),
  };
}

function findingsOf(items: readonly MetadataItem[], state: MetadataItem['state']): MetadataFinding[] {
  const repair = 'write it again from an intact copy (scrub does that too, also while the pool is mounted)';
  return items
    .filter((item) => item.state === state)
    .map((item) => ({
      code: 'metadata',
      severity: 'error',
      message: describeItem({ ...item, state: 'damaged' }),
      repair,
      paths: [],
    }));
}
