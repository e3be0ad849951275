/** A prefix in an S3 store as the destination of a backup. */
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { HeldDirectory } from '../../../data/disk/device/held-directory.js';
import { isDirectoryAddress } from '../../../data/disk/object/directory-address.js';
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import type { FileRange, MissingFile } from '../../../engine/namespace/api/missing-files.js';
import type { IncomingTransfer, KeptState } from '../../../engine/namespace/api/mirrors.js';
import { createThrottle } from '../transfer/pump.js';
import type { Repository, Expiring, RepositoryFindings, RestorePoint, RepositoryOptions } from '../repository/api.js';
import { openRepository } from '../repository/open-repository.js';
import { ignoreDamage } from '../repository/packs/pack-reader.js';
import type { Backup, DestinationAccess } from '../common/definitions.js';
import type { PointReport } from '../common/results.js';
import { expiredPoints } from '../common/retention.js';
import { stored } from '../common/backup-context.js';
import type {
  CheckRequest,
  Delivered,
  BackupDelivery,
  PointDownload,
  BackupDestination,
  DestinationOptions,
  DestinationFacts,
  VerificationVerdict,
} from './destination.js';
import { lastCopies, lastCopiesText } from '../common/last-copies.js';

export function repositoryOptions(
  { address, credentials }: DestinationAccess,
  { clock, random, signal, limit, gauge, parityPercent }: DestinationOptions,
): RepositoryOptions {
  return {
    address,
    credentials,
    clock,
    random,
    signal,
    parityPercent,
    onRetry: gauge.onRetry,
    throttle: limit === undefined ? undefined : createThrottle(limit, clock, signal),
  };
}

function reportOf(point: RestorePoint): PointReport {
  const { number, state, source, paths, exclusionsId, bytes, addedBytes, nodes, unconfirmedSince } = point;
  return {
    point: String(number),
    state: state.id,
    at: state.createdSeconds,
    bytes,
    added_bytes: addedBytes,
    files: nodes,
    pool: source,
    paths,
    ...(exclusionsId !== undefined && { exclusions_id: exclusionsId }),
    ...(unconfirmedSince !== undefined && { unconfirmed_since: unconfirmedSince }),
  };
}

export class RepositoryDestination implements BackupDestination {
  readonly reusesData = true;
  readonly expiresOnArrival = false;

  constructor(
    private readonly repository: Repository,
    private readonly options: DestinationOptions,
    private readonly address?: string,
  ) {}

  static async open(access: DestinationAccess, options: DestinationOptions): Promise<RepositoryDestination> {
    const key = access.key ?? refuse('EINVAL', 'the request for a repository needs the field "key"');
    const repository = await openRepository(repositoryOptions(access, options), key);
    return new RepositoryDestination(repository, options, access.address);
  }

  get sentBytes(): number {
    return this.repository.traffic.sentBytes;
  }

  get suspects(): ReadonlySet<string> {
    return this.repository.suspects;
  }

  async points(): Promise<PointReport[]> {
    const points = await this.repository.points();
    return points.map(reportOf);
  }

  /** A repository knows files by their inode numbers, which a received state has in common with no point. */
  async standing(_states: unknown, own: readonly KeptState[]): ReturnType<BackupDestination['standing']> {
    const points = await this.repository.points();
    const kept = new Set(points.map(({ state }) => state.id));
    return { base: own.findLast(({ state }) => kept.has(state.id)), interrupted: await this.repository.interrupted() };
  }

  async incoming({ transfer, ...delivery }: BackupDelivery): Promise<IncomingTransfer<Delivered>> {
    const { gauge } = this.options;
    const onScan = (done: number, total: number): void => {
      if (done === total) return gauge.begin('sending');
      if (gauge.report().step !== 'checking') gauge.begin('checking');
      gauge.mirror({ done_bytes: done, total_bytes: total, fraction: done / total });
    };
    const incoming = await this.repository.incoming(transfer, { ...delivery, onScan });
    return {
      position: incoming.position,
      copiesData: incoming.copiesData,
      takesShares: incoming.takesShares,
      add: (changes) => incoming.add(changes),
      finish: (onProgress) => incoming.finish(onProgress).then(() => ({ expired: 0, notes: [] })),
      close: () => incoming.close(),
    };
  }

  /** A new pool must not expire the history of the machine that it replaces, unless the operator has said so. */
  async expire(
    { transfer, keep, expiresOthers, needsRoom }: BackupDelivery,
    { goodState, damage }: Pick<Backup, 'goodState' | 'damage'>,
  ): Promise<Delivered> {
    const all = await this.repository.points();
    // Until this pool has made a good copy, nothing takes the place of the others, and their damage may be unknown.
    const includesOthers = expiresOthers && goodState !== undefined;
    const own = all.filter(({ source }) => includesOthers || source === transfer.source);
    const old = expiredPoints(keep, own, ({ state }) => state.createdSeconds);
    const good = own.findIndex(({ state }) => state.id === goodState);
    // What the last copy lacks may be left only in a point before a whole copy, which therefore stays too.
    const mayBeNeeded = (point: RestorePoint): boolean => {
      const at = own.indexOf(point);
      if (at === good) return true;
      if (damage?.newest !== true) return false;
      if (point.source !== transfer.source) return true;
      return at > good && (point.isFull || own[at + 1]?.isFull === true);
    };
    const reports = all.map(reportOf);
    const newest = lastCopies(reports);
    const last = lastCopies(reports, damage?.points);
    const isLastCopy = ({ number, source }: RestorePoint): boolean => {
      // While the pool cannot read a file, every run adds a damaged point. `mayBeNeeded` chooses among those.
      const isIncomplete =
        source === transfer.source && damage?.newest === true && damage.points.includes(String(number));
      return (isIncomplete ? newest : last).includes(String(number));
    };
    const unneeded = old.filter((point) => !mayBeNeeded(point));
    const { expired, notes } = await this.#remove(
      unneeded.filter((point) => !isLastCopy(point)),
      needsRoom,
    );
    const staying = unneeded.filter(isLastCopy).map(({ number }) => String(number));
    if (staying.length > 0) {
      notes.push(
        `More stays than --keep says, because ${lastCopiesText(staying)}, ` +
          'such as those of another pool, or from before a change of --path or --exclude. ' +
          'Only "ostraka backup forget --last-copy" removes such a point.',
      );
    }
    if (keep !== undefined && !expiresOthers && own.length < all.length) {
      notes.push(
        `The repository keeps ${plural(all.length - own.length, 'point')} of other pools. ` +
          'Only a backup with --expire-others removes those.',
      );
    }
    return { expired, notes };
  }

  async download(
    { point }: PointReport,
    path: readonly string[],
    withAccounts: boolean,
    included?: Included,
  ): Promise<PointDownload> {
    const points = await this.repository.points();
    const found =
      points.find(({ number }) => String(number) === point) ?? refuse('ENOENT', 'the point has just expired');
    const damaged: string[] = [];
    const leaveOut =
      (what: string) =>
      (thrown: unknown): undefined => {
        ignoreDamage(thrown);
        damaged.push(what);
      };
    const accounts = withAccounts ? await this.repository.accounts(found).catch(leaveOut('(the accounts)')) : undefined;
    const definitions = await this.repository.definitions(found).catch(leaveOut('(the quotas, classes and rules)'));
    const privateAncestors = await this.repository.privateAncestors(found, stored(path));
    return {
      outgoing: await this.repository.outgoing(found, stored(path), included?.map(stored)),
      accounts: async () => accounts,
      definitions,
      damaged,
      privateAncestors,
    };
  }

  readFile({ point }: PointReport, file: MissingFile): Promise<FileRange | undefined> {
    return this.repository.readFile(Number(point), file);
  }

  async check({ state, latest, quick, sources, ...how }: CheckRequest): Promise<VerificationVerdict> {
    const { gauge } = this.options;
    const all = await this.repository.points();
    const numberOf = (id: string | undefined): number | undefined =>
      all.findLast((each) => each.state.id === id)?.number;
    const { damagedPoints, ...checked } = await this.repository.check({
      ...how,
      onlyFrom: latest === true ? (numberOf(state) ?? all.at(-1)?.number) : undefined,
      readsData: quick !== true,
      sources: sources && new Map([...sources].map(([id, read]) => [numberOf(id) ?? 0, read])),
      onProgress: (done, total) =>
        gauge.mirror({ done_bytes: done, total_bytes: total, fraction: total === 0 ? null : done / total }),
    });
    const damaged = damagedPoints.map(({ number, missing }) => {
      return {
        point: String(number),
        missing,
        needsWholeCopy: missing?.files.some(({ range }) => range === undefined) ?? true,
      };
    });
    const found = await this.repository.risks();
    const risks = found.map(({ isCertain: certain, message }) => ({ certain, message }));
    return { ...checked, damaged, risks };
  }

  findings(): Promise<RepositoryFindings | undefined> {
    return this.repository.findings();
  }

  needsUpkeep(): Promise<boolean> {
    return this.repository.needsUpkeep();
  }

  async unreadablePoints(): Promise<string[]> {
    return (await this.repository.unreadablePoints()).map(String);
  }

  async forget(points: readonly string[]): Promise<Delivered> {
    const readable = await this.repository.points();
    const unreadable = await this.repository.unreadablePoints();
    const all = [...readable, ...unreadable.map((number) => ({ number }))];
    const find = (point: string): Expiring =>
      all.find(({ number }) => String(number) === point) ?? refuse('ENOENT', `the backup has no point "${point}"`);
    return this.#remove(points.map(find), true);
  }

  async place(): Promise<DestinationFacts | undefined> {
    const { address, options } = this;
    if (address === undefined || !isDirectoryAddress(address)) return undefined;
    const directory = await HeldDirectory.open(address, options.clock, options.signal);
    const { freeBytes } = await directory.capacity().finally(() => directory.close());
    return { freeBytes };
  }

  async #remove(points: readonly Expiring[], isThorough = false): Promise<Delivered & { readonly notes: string[] }> {
    const { removedPoints, retainedPoints, vanishedPoints, obstacle } = await this.repository.expire(points, {
      isThorough,
    });
    const notes =
      retainedPoints === 0 ? [] : [`Object Lock still retains ${plural(retainedPoints, 'point')} that should go.`];
    if (vanishedPoints > 0) {
      notes.push(`Something else has deleted ${plural(vanishedPoints, 'point')} from the repository.`);
    }
    if (obstacle !== undefined) {
      notes.push(
        `No space is freed while ${obstacle}. ` +
          'Put it back, or remove the points that need it with "ostraka backup forget --damaged".',
      );
    }
    return { expired: removedPoints, notes };
  }

  async close(): Promise<void> {
    this.repository.close();
  }
}
