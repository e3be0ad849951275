/**
 * Derives the health of a pool from facts about it. This is the only place that does so, for open and closed pools, and
 * every command shows its result (I8). Each problem has a level, and the pool's health is the worst level. A pool is
 * `good` only if it is open, its disks have just answered, and no problem was found.
 */
import { MiB } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import type { Membership } from '../../../data/disk/identity/membership.js';
import type { TargetReport } from '../../../copies/targets/target-report.js';
import type {
  DiskReport,
  HealthProblem,
  PoolHealth,
  ProblemCode,
  TroubleReport,
  VoterReport,
} from '../api/status-report.js';
import { whileOfflineText } from '../../../base/values/disk-text.js';
import { droppedText } from '../api/targets-text.js';
import { POOL_FREE_BYTES_MIN } from '../limits.js';
import type { FileSystemState } from './probe.js';
import type { UnreadableCount } from './unreadable-count.js';

/**
 * The free inodes that a disk's file system should have. A disk needs a few new files at a time (segment, log, replica,
 * index backup), and frees and reuses single inodes all the time.
 */
const FREE_INODES_MIN = 16;
/** With less space than this, counting its reserve file, a disk cannot extend its log or its replica for long. */
const DISK_FREE_BYTES_MIN = 1 * MiB;
/** The working replica's write-ahead log needs about this much space to grow. */
const STATE_FREE_BYTES_MIN = 16 * MiB;

/** What the health depends on for one disk. */
export interface DiskFacts {
  readonly report: Pick<
    DiskReport,
    | 'number'
    | 'path'
    | 'role'
    | 'state'
    | 'reason'
    | 'taken_offline'
    | 'rebuild'
    | 'free_bytes'
    | 'free_inodes'
    | 'reserve_bytes'
  >;
  readonly readOnly: boolean;
  /** Why the probe of a disk that is online has no result. The disk's free space is then unknown. */
  readonly unanswered: string | undefined;
  /** A setting of a store's bucket that harms the pool. */
  readonly harmfulSetting?: { readonly message: string; readonly hint?: string | undefined } | undefined;
  /** The disk was drained and waits for its removal. The pool needs no shard from it. */
  readonly emptied: boolean;
  /** What becomes of the shards of a disk that is out of use, as a sentence. */
  readonly outlook?: string;
}

/** The facts that are known only while the pool is open. */
export interface OpenPoolFacts {
  /** Why the pool refuses changes, apart from a read-only mount that the operator asked for. */
  readonly readOnlyReason: string | undefined;
  readonly syncFailure: string | undefined;
  /** Why no new data can be placed, whatever space is free. */
  readonly writeRefusal: string | undefined;
  readonly freeBytes: number;
  /** The file data that only snapshots hold. */
  readonly snapshotBytes?: number | undefined;
  /** See `SpaceFigures.withheldBytes`. */
  readonly withheldBytes?: number | undefined;
  readonly endangeredBlobs: number;
  readonly unreadable: Readonly<UnreadableCount>;
  readonly damagedRows: number;
  /** The damage that the last scrub could not repair, in words. */
  readonly scrubDamage: string | undefined;
  /** The number of findings of earlier checks that nothing has resolved. */
  readonly checkFindings: number;
  readonly troubles: readonly TroubleReport[];
  /** Why the S3 server is not running although it is enabled. */
  readonly s3Failure?: string | undefined;
  /** What the server's start has not applied of its file. */
  readonly configProblem?: string | undefined;
  readonly auditFailure?: string | undefined;
  /** Why the scrub cannot end by its deadline. */
  readonly scrubLate?: string | undefined;
  readonly targets?: readonly TargetReport[] | undefined;
  /** The access keys whose secrets the pool cannot open. */
  readonly lostSecrets?: number | undefined;
  /**
   * The name of the pool, if it is a partition whose recovery has not been accepted. It holds up the other partitions
   * too.
   */
  readonly undecided?: string | undefined;
}

/** What the health depends on for one storage class. */
export interface ClassFacts extends Partial<Pick<OpenPoolFacts, 'freeBytes' | 'writeRefusal'>> {
  /** Names the class in a sentence. */
  readonly title: string;
  readonly code: Pick<Membership, 'k' | 'm'>;
  /** Returns true if new blobs may use the disk. */
  readonly uses: (disk: number) => boolean;
  /** The parity, and the unavailable shards, of the blobs that have the least redundancy left. */
  readonly weakest: { readonly m: number; readonly lost: number };
}

/** Everything from which the health of a pool is derived. */
export interface HealthFacts {
  readonly code: Pick<Membership, 'k' | 'm'>;
  /** In a pool with storage classes, these count instead of the code. They are unknown while the pool is closed. */
  readonly classes?: readonly ClassFacts[] | 'unknown' | undefined;
  /** The parity and the lost shards of the weakest blob of STANDARD, in an open pool whose blobs were counted. */
  readonly weakest?: ClassFacts['weakest'] | undefined;
  /** Describes the data that has less parity than its class, and the index if it has less than a class. */
  readonly shortfalls?: readonly string[];
  readonly disks: readonly DiskFacts[];
  readonly voters: readonly Pick<VoterReport, 'path' | 'state' | 'reason'>[];
  /** The number of voters that must store a change. */
  readonly votersNeeded: number;
  /** The directory on this machine that holds the working replica. */
  readonly stateFolder: (FileSystemState & { readonly path: string }) | undefined;
  /** The mount point that a dead daemon left behind. */
  readonly deadMount: string | undefined;
  /** The mount point at which the mount of a running daemon is no longer visible. */
  readonly detachedFrom?: string | undefined;
  /** The mount is one of an earlier release, whose writes the kernel accepts by itself. */
  readonly isMountOutdated?: boolean | undefined;
  /** `destroy` has begun to remove the pool. */
  readonly destroyed?: boolean;
  /** Undefined if the pool is closed. */
  readonly open: OpenPoolFacts | undefined;
}

const MOUNT_OUTDATED =
  'An earlier release has made the mount, which can lose writes when the pool or a quota is full. ' +
  'Unmount the pool and mount it again. For a service, run "ostraka systemd install" again, and restart it';

const WORST_FIRST = ['failing', 'endangered', 'degraded'] as const;

/** Returns the pool's health and its problems, the worst first. */
export function deriveHealth(facts: HealthFacts): { health: PoolHealth; problems: HealthProblem[] } {
  const found = [
    ...writeProblems(facts),
    ...(facts.classes === undefined ? codeProblems(facts) : classProblems(facts, facts.classes)),
    ...diskProblems(facts),
    ...voterProblems(facts),
    ...(facts.shortfalls ?? []).map((message) => problem('too-little-parity', 'degraded', message)),
    ...spaceProblems(facts),
    ...(facts.isMountOutdated === true ? [problem('mount-outdated', 'degraded', MOUNT_OUTDATED)] : []),
    ...(facts.open?.undecided === undefined
      ? []
      : [problem('undecided', 'degraded', undecidedText(facts.open.undecided))]),
    ...(facts.open === undefined ? [] : dataProblems(facts.open)),
  ];
  const problems = WORST_FIRST.flatMap((level) => found.filter(({ health }) => health === level));
  return { health: problems[0]?.health ?? (facts.open === undefined ? 'unknown' : 'good'), problems };
}

const undecidedText = (pool: string): string =>
  `The recovery of this partition is not accepted yet, so no key moves and no older data is freed. Check its files, stop all nodes, and run "ostraka recover ${pool} --discard-unknown"`;

const withFullStop = (text: string): string => (/[.!?]$/.test(text) ? text : `${text}.`);

function problem(code: ProblemCode, health: HealthProblem['health'], message: string): HealthProblem {
  return { code, health, message: withFullStop(message) };
}

/** Names a disk at the start of a sentence. */
export function diskName({ role, number, path }: Pick<DiskReport, 'role' | 'number' | 'path'>): string {
  return `${role === 'data' ? 'Disk' : 'Witness'} ${number} (${path})`;
}

/** @param fault the rest of a sentence that begins with the name of the disk */
function diskProblem(code: ProblemCode, { report }: DiskFacts, fault: string): HealthProblem {
  const rest = withFullStop(fault);
  return { code, health: 'degraded', message: `${diskName(report)} ${rest}`, disk: report.number, fault: rest };
}

const named = ({ report }: DiskFacts): string => diskName(report);
const isUnavailable = ({ report }: DiskFacts): boolean => report.state === 'offline' || report.state === 'failed';
/** Returns true for a data disk that is unavailable. */
export const isMissing = (disk: DiskFacts): boolean => disk.report.role === 'data' && isUnavailable(disk);
/** Returns true for an unavailable disk that may hold shards. */
export const isLost = (disk: DiskFacts): boolean =>
  isMissing(disk) && !disk.emptied && disk.report.rebuild?.state !== 'rebuilt';
const lacksInodes = (freeInodes: number | null): boolean => freeInodes !== null && freeInodes < FREE_INODES_MIN;

function* writeProblems({ open, deadMount, detachedFrom, destroyed, classes }: HealthFacts): Generator<HealthProblem> {
  if (destroyed === true) {
    yield problem('destroyed', 'failing', 'The pool is partly destroyed. Run "ostraka destroy" again to finish');
  }
  if (detachedFrom !== undefined) {
    yield problem(
      'detached',
      'failing',
      `The pool is no longer at ${detachedFrom}. Run "ostraka unmount", and mount it again`,
    );
  }
  if (deadMount !== undefined) {
    yield problem(
      'daemon-dead',
      'failing',
      `The daemon died, and the mount at ${deadMount} does not work. Run "ostraka mount" again`,
    );
  }
  if (open?.readOnlyReason !== undefined) {
    yield problem('read-only', 'failing', `The pool is read-only: ${open.readOnlyReason}`);
  }
  if (open?.syncFailure !== undefined) {
    yield problem('sync-failed', 'failing', `Changes cannot be made durable: ${open.syncFailure}`);
  }
  if (classes === undefined && open?.writeRefusal !== undefined) {
    yield problem('too-few-disks', 'failing', `The pool cannot store new data: ${open.writeRefusal}`);
  }
}

function* classProblems({ disks }: HealthFacts, classes: readonly ClassFacts[] | 'unknown'): Generator<HealthProblem> {
  if (classes === 'unknown') {
    const lost = disks.filter(isLost).length;
    const tally = `${plural(lost, 'disk is', 'disks are')} unavailable`;
    if (lost > 0) {
      yield problem(
        'disks-missing',
        'degraded',
        `${tally}. "ostraka class list" shows what each storage class survives`,
      );
    }
    return;
  }
  for (const { title, code, uses, weakest, writeRefusal } of classes) {
    const { m, lost } = weakest;
    const tally = `${plural(lost, 'disk')} of ${title} ${lost === 1 ? 'is' : 'are'} unavailable, and its data tolerates ${m}`;
    if (lost > m) {
      yield problem('disks-missing', 'failing', `${tally}. Some of its files cannot be read until disks return`);
    } else if (lost > 0) {
      yield problem('disks-missing', 'degraded', tally);
    }
    if (writeRefusal !== undefined) {
      yield problem('too-few-disks', 'failing', `New data cannot be stored under ${title}: ${writeRefusal}`);
    }
    const members = disks.filter(({ report }) => report.role === 'data' && uses(report.number)).length;
    if (members < code.k + code.m) {
      yield problem(
        'too-few-disks',
        'degraded',
        `There are only ${plural(members, 'disk')} for ${title}. Run "ostraka disk add"`,
      );
    }
  }
}

function* codeProblems({ disks, weakest, code: { k, m } }: HealthFacts): Generator<HealthProblem> {
  const unavailable = disks.filter(isLost);
  const offline = unavailable.length;
  // Borrowed blobs may have a weaker code.
  const parity = Math.min(m, weakest?.m ?? m);
  // Reconnecting does not bring back a disk that was taken offline or declared failed.
  const planned = unavailable.some(({ report }) => report.taken_offline === true || report.state === 'failed');
  // A zone holds only so many shards of a blob, however many disks it has.
  const lacking = Math.min(offline, weakest?.lost ?? offline);
  const spared =
    offline > parity && lacking <= parity ? `, but no blob has more than ${plural(lacking, 'shard')} on them` : '';
  const tally = `${plural(offline, 'disk is', 'disks are')} unavailable, and the code tolerates ${parity}${spared}`;
  // Only a count of the index tells whether the shards of some of them were rebuilt on the others.
  const mayBeRebuilt =
    weakest === undefined && disks.filter(({ report }) => report.role === 'data').length - offline + parity >= k + m;
  const proviso = mayBeRebuilt ? ', unless their shards were rebuilt in time' : '';
  if (lacking > parity) {
    yield problem('disks-missing', 'failing', `${tally}. Some files cannot be read until disks return${proviso}`);
  }
  // The problem of each disk gives its remedy.
  else if (planned) {
    yield problem('disks-missing', 'degraded', tally);
  } else if (offline > 0) {
    yield problem('disks-missing', 'degraded', `${tally}. Reconnect or replace ${offline === 1 ? 'it' : 'them'}`);
  }
  const members = disks.filter(({ report }) => report.role === 'data').length;
  if (members < k + m) {
    yield problem(
      'too-few-disks',
      'degraded',
      `The code needs ${k + m} disks, and the pool has ${members}. Run "ostraka disk add"`,
    );
  }
}

function* diskProblems({ disks, open }: HealthFacts): Generator<HealthProblem> {
  const outlook =
    (open?.unreadable.lostBlobs ?? 0) + (open?.unreadable.waitingBlobs ?? 0) > 0
      ? 'If it works again, "ostraka disk drain" copies the shards from it that cannot be rebuilt'
      : 'It leaves the pool soon after heal has rebuilt its shards';
  for (const disk of disks) {
    const { state, reason } = disk.report;
    if (disk.emptied) continue;
    const told = (fact: string): string =>
      disk.outlook === undefined ? fact : `${withFullStop(fact)} ${disk.outlook}`;
    if (state === 'failed') {
      yield diskProblem('disk-failed', disk, `was declared failed. ${outlook}`);
    } else if (state === 'offline') {
      yield diskProblem('disk-offline', disk, told(`is offline: ${reason ?? 'it cannot be found'}`));
    } else if (disk.unanswered !== undefined) {
      yield diskProblem('disk-unresponsive', disk, `could not be checked: ${disk.unanswered}`);
    } else if (disk.readOnly) {
      yield diskProblem('disk-read-only', disk, told('is read-only. See the kernel log (dmesg), then mount it again'));
    } else if (disk.harmfulSetting !== undefined) {
      yield diskProblem(
        'store-unsuitable',
        disk,
        `is unsuitable: ${disk.harmfulSetting.message}. ${disk.harmfulSetting.hint ?? ''}`,
      );
    }
  }
}

function* voterProblems({ voters, votersNeeded, disks, open }: HealthFacts): Generator<HealthProblem> {
  let usable = 0;
  for (const { path, state, reason } of voters) {
    const disk = disks.find(({ report }) => report.path === path);
    const diskUnavailable = disk !== undefined && isUnavailable(disk);
    if (!diskUnavailable && disk?.readOnly !== true && state !== 'absent' && state !== 'broken') usable++;
    // The disk's own problem already explains why such a voter is missing.
    if ((diskUnavailable && !disk.emptied) || state === 'online' || state === 'unknown') continue;
    yield problem(
      'voter',
      'degraded',
      `The copy of the index on ${path} is ${state}${reason === null ? '' : `: ${reason}`}`,
    );
  }
  if (voters.length > 0 && usable < votersNeeded && open?.readOnlyReason === undefined) {
    yield problem(
      'no-quorum',
      'failing',
      `Only ${usable} of ${plural(voters.length, 'voter')} can be used, and a change needs ${votersNeeded}`,
    );
  }
}

/** Names the disk that stops the writes, if others have much more room. */
function fullestOf(disks: readonly DiskFacts[]): string {
  const [fullest, ...others] = [...disks].sort((a, b) => a.report.free_bytes - b.report.free_bytes);
  if (fullest === undefined) return '';
  const muchBytes = 2 * fullest.report.free_bytes + POOL_FREE_BYTES_MIN;
  return others.some(({ report }) => report.free_bytes > muchBytes) ? `. ${named(fullest)} has the least room` : '';
}

function* spaceProblems({ disks, code, classes, open, stateFolder }: HealthFacts): Generator<HealthProblem> {
  const measured = disks.filter(
    (disk) => !isUnavailable(disk) && disk.unanswered === undefined && !disk.readOnly && !disk.emptied,
  );
  const exhausted = new Set<DiskFacts>();
  for (const disk of measured) {
    const { free_bytes: freeBytes, reserve_bytes: reserveBytes, free_inodes: freeInodes } = disk.report;
    if (freeBytes + reserveBytes < DISK_FREE_BYTES_MIN) {
      yield diskProblem('disk-full', disk, 'has no free space');
    } else if (lacksInodes(freeInodes)) {
      yield diskProblem('no-inodes', disk, `is out of inodes (${freeInodes} free). Delete other files on it`);
    } else {
      continue;
    }
    exhausted.add(disk);
  }
  const held = open?.snapshotBytes ?? 0;
  const snapshots =
    held === 0 ? '' : `. Snapshots hold ${formatBytes(held)}: see "ostraka snapshot list" and "ostraka du"`;
  const withheldBytes = open?.withheldBytes ?? 0;
  const withheld =
    withheldBytes < POOL_FREE_BYTES_MIN
      ? ''
      : `. Up to ${formatBytes(withheldBytes)} of unused space cannot be reclaimed while disks are missing, because ` +
        'that would take redundancy from old data. Bring the disks back, or replace them';
  const whole = {
    title: undefined,
    code,
    uses: () => true,
    freeBytes: open?.freeBytes,
    writeRefusal: open?.writeRefusal,
  };
  const checkedClasses = typeof classes === 'object' ? classes : [whole];
  for (const { title, code: needs, uses, freeBytes = Infinity, writeRefusal } of checkedClasses) {
    // A write skips a disk that is offline, but it fails if a disk that it needs is full.
    const targets = measured.filter(
      ({ report }) => report.role === 'data' && report.state !== 'draining' && uses(report.number),
    );
    const blocked = targets.filter((disk) => !exhausted.has(disk)).length < Math.min(needs.k + needs.m, targets.length);
    const under = title === undefined ? '' : ` for ${title}`;
    if (blocked) {
      yield problem(
        'pool-full',
        'failing',
        `Writes fail with ENOSPC, because too few disks have free space and inodes${under}${snapshots}`,
      );
    } else if (writeRefusal === undefined && freeBytes < POOL_FREE_BYTES_MIN) {
      yield problem(
        'pool-full',
        'failing',
        `The pool is full${under}. Delete files, or run "ostraka disk add"${withheld}${snapshots}${fullestOf(targets)}`,
      );
    }
  }
  if (stateFolder === undefined) return;
  const { path, freeBytes, freeInodes, readOnly } = stateFolder;
  let fault = '';
  if (readOnly) fault = 'is read-only';
  else if (freeBytes < STATE_FREE_BYTES_MIN) fault = 'is full';
  else if (lacksInodes(freeInodes)) fault = 'is out of inodes';
  if (fault !== '') {
    yield problem(
      'state-folder',
      'degraded',
      `The file system of ${path} ${fault}. The daemon keeps its working replica of the index there`,
    );
  }
}

function* unreadableProblems({ unreadable, readOnlyReason }: OpenPoolFacts): Generator<HealthProblem> {
  const { lostBlobs, waitingBlobs, awaitedDisks, isPartial } = unreadable;
  const atLeast = isPartial ? 'At least ' : '';
  const list = '"ostraka lost list" names the files';
  if (lostBlobs > 0) {
    const blobs = plural(lostBlobs, 'blob has', 'blobs have');
    yield problem('blobs-lost', 'failing', `${atLeast}${blobs} too few intact shards to be read. ${list}`);
  }
  if (waitingBlobs > 0) {
    const fact = `${atLeast}${plural(waitingBlobs, 'blob')} cannot be read ${whileOfflineText([...awaitedDisks])}`;
    const copies =
      readOnlyReason === undefined
        ? 'The pool keeps all old copies that may help'
        : 'Old copies on a disk that has returned are used only when the pool is writable again, or recovered';
    yield problem('blobs-unreadable', 'failing', `${fact}. ${copies}. ${list}`);
  }
}

function* dataProblems(open: OpenPoolFacts): Generator<HealthProblem> {
  const { endangeredBlobs, damagedRows, scrubDamage, checkFindings, troubles } = open;
  yield* unreadableProblems(open);
  if (endangeredBlobs > 0) {
    const blobs = plural(endangeredBlobs, 'blob has', 'blobs have');
    yield problem(
      'blobs-endangered',
      'endangered',
      `${blobs} missing or damaged shards. Heal rebuilds them as soon as the disks allow`,
    );
  }
  if (damagedRows > 0) {
    const rows = plural(damagedRows, 'row of the index is', 'rows of the index are');
    yield problem('index-damaged', 'endangered', `${rows} damaged. Unmount the pool and run "ostraka check --repair"`);
  }
  if (scrubDamage !== undefined) {
    yield problem(
      'scrub-damage',
      'endangered',
      `A scrub left damage unrepaired, which is reported until a scrub finds none: ${scrubDamage}`,
    );
  }
  if (checkFindings > 0) {
    const faults = plural(checkFindings, 'fault that was', 'faults that were');
    yield problem(
      'check-damage',
      'degraded',
      `A check found ${faults} not repaired. Run "ostraka check" with the same options, or "ostraka check --repair"`,
    );
  }
  if (open.s3Failure !== undefined) {
    yield problem('s3', 'degraded', `S3 is not served, and the daemon keeps trying: ${open.s3Failure}`);
  }
  if (open.configProblem !== undefined) yield problem('config', 'degraded', open.configProblem);
  const { lostSecrets = 0 } = open;
  if (lostSecrets > 0) {
    yield problem(
      'secrets-lost',
      'degraded',
      `S3 refuses ${plural(lostSecrets, 'access key')}, because too few shares of the key for secrets were found. ` +
        'Bring back a second disk, or delete the keys that "ostraka key list" shows as secret-lost and create new ones',
    );
  }
  if (open.auditFailure !== undefined) {
    yield problem('audit', 'degraded', `The audit log cannot be written: ${open.auditFailure}`);
  }
  for (const target of open.targets ?? []) {
    if (target.dropped > 0) yield problem('target', 'degraded', droppedText(target));
  }
  if (open.scrubLate !== undefined) {
    yield problem('scrub-late', 'degraded', `The scrub cannot end before the next one is due: ${open.scrubLate}`);
  }
  for (const { service, message, code } of troubles) {
    yield problem(
      'service',
      'degraded',
      `A background task failed and will be retried: ${service}: ${message} (${code})`,
    );
  }
}
