/**
 * Decides what a restore brings back (I17). A whole point that returns to its path, or becomes a whole pool, comes with
 * everything. Any other restore makes a plain copy, as one from a snapshot to another path does.
 */
import type { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import { refuse, orElse } from '../../../base/errors.js';
import { ownUid } from '../../../pool/config/folders.js';
import { PUBLIC_BLOCKS } from '../../../frontend/s3/access/bucket-rules.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import {
  inodeIdentity,
  ownerOfAncestor,
  type RestorePlan,
  type TreeSettings,
} from '../../../engine/namespace/api/restore-plan.js';
import {
  listPrivateAncestors,
  listPathDirectories,
  settingsWithin,
} from '../../../engine/history/mirrors/tree-settings.js';
import { findPathRow } from '../../../engine/history/mirrors/tree-states.js';
import { ancestors as listAncestors } from '../../../engine/history/snapshots/ancestors.js';
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import { accessFingerprint, admitsEveryone, admitsOnly } from '../../../engine/namespace/tree/private-paths.js';
import { ownUsers } from '../transfer/accounts.js';
import type { ServerConfiguration } from '../common/carried-configuration.js';
import { type Carried, excludedFilesText, parseDefinitions, openSavedState } from '../common/carried-definitions.js';
import { type Definer, RestoredDefinitions } from './restored-definitions.js';
import { isAmong, shown, type BackupContext, stored } from '../common/backup-context.js';
import type { PointDownload } from '../destinations/destination.js';
import { unconfirmedText } from '../common/damage-text.js';
import { privateAncestorsInBackup, originalPath, type PathKind } from './points/point-paths.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** A report has room for this many notes. */
const NOTES_MAX = 200;

/** Gives an empty pool the configuration of the one that it replaces. */
export interface Configurer {
  /** Whether the accounts may come back although the request does not name them. */
  readonly takesAccounts: boolean;
  /** Names what it has not brought back. */
  readonly leftOut: readonly string[];
  begin(configuration: ServerConfiguration): Promise<void>;
  /** Follows the arrival of the files. */
  finish(withoutSnapshots: readonly string[]): Promise<void>;
}

export interface PlanOptions {
  /** The backup has a later point of the same pool. */
  readonly isEarlier?: boolean | undefined;
  readonly into: readonly string[];
  /** A directory or a file within the point's tree. */
  readonly path: readonly string[];
  readonly included?: Included;
  /** The whole point is restored, one of its directories at a time. */
  readonly isOneOfAll?: boolean;
  /** A file, or the entries of a directory, join the files that `into` has. That makes a plain copy. */
  readonly joins?: PathKind | undefined;
  /** By default, they come back if the pool replaces another. */
  readonly accounts?: boolean | undefined;
  /** Everything comes back as it was, wherever it goes. */
  readonly exact: boolean;
  readonly definer: Definer;
  readonly configurer?: Configurer;
}

export class RestorePlanner {
  readonly isCopy: boolean;
  readonly notes: string[] = [];
  readonly #carried: Carried | undefined;
  /** The path that the restored directory or file had in its pool. */
  readonly #origin: readonly string[];
  readonly #isInPlace: boolean;
  /** A full restore goes into an empty pool that has not made the point. */
  #replacesServer = false;
  readonly #leftOut: string[] = [];

  private constructor(
    private readonly backupContext: BackupContext,
    private readonly download: PointDownload,
    private readonly options: PlanOptions,
  ) {
    const { into, path, included, exact, joins } = options;
    this.#carried = parseDefinitions(download.definitions?.toString());
    this.#origin = originalPath(download, this.#carried, path);
    const home = joins === 'file' ? this.#origin.slice(0, -1) : this.#origin;
    this.#isInPlace = shown(into).normalize() === shown(home).normalize();
    const isPart = options.isOneOfAll !== true && (path.length > 0 || included !== undefined);
    this.isCopy = joins !== undefined || (!exact && (isPart || (into.length > 0 && !this.#isInPlace)));
  }

  /** A refusal does not wait for the data. */
  static async open(
    backupContext: BackupContext,
    download: PointDownload,
    options: PlanOptions,
  ): Promise<RestorePlanner> {
    const planner = new RestorePlanner(backupContext, download, options);
    const directories = await planner.#destination();
    const above = directories.slice(0, options.into.length);
    // Each directory on the way may have the next one, and nothing else.
    const isEmpty = above.every(({ size }, at) => size <= Number(at + 1 < directories.length));
    planner.#replacesServer = isEmpty && !planner.isCopy && !planner.#isOwn && planner.#isWhole;
    return planner;
  }

  get #isWhole(): boolean {
    return this.options.path.length === 0 && this.options.included === undefined;
  }

  get #configuration(): ServerConfiguration | undefined {
    return this.#replacesServer ? this.#carried?.configuration : undefined;
  }

  /** Comes before the files, because settings such as the compression apply to them. */
  async configure(): Promise<void> {
    if (this.#configuration !== undefined) await this.options.configurer?.begin(this.#configuration);
  }

  /** Completes the configuration once the files are there, and returns what has not come back. */
  async finish(): Promise<string[]> {
    const { configurer, into } = this.options;
    const configuration = this.#configuration;
    const isRestored = (path: string): boolean => this.#isInPlace && isAmong(path, [shown(into)]);
    await configurer?.finish(configuration?.withoutSnapshots.filter(isRestored) ?? []);
    const leftOut = [...this.#leftOut, ...(configurer?.leftOut ?? [])];
    if (configuration === undefined && !this.isCopy && !this.#isOwn && this.#isWhole) {
      const reason = this.#replacesServer ? 'the point does not have them' : 'this pool has other files';
      leftOut.push(`the pool's settings, schedules and alerts, because ${reason}`);
    }
    if (this.options.joins !== undefined && into.length === 0 && !this.#isOwn && this.#isWhole) {
      leftOut.push('the accounts, buckets, quotas, settings, schedules and alerts, because this pool has other files');
    }
    const excluded = this.#carried && this.#isWhole ? excludedFilesText(this.#carried) : undefined;
    return excluded === undefined ? leftOut : [excluded, ...leftOut];
  }

  get #isOwn(): boolean {
    return (this.#carried?.pool ?? this.download.outgoing.transfer.source) === this.backupContext.id;
  }

  /**
   * Returns the directories on the way to the new files.
   * @throws OperatingError EINVAL if a bucket would publish those
   */
  async #destination(): Promise<InodeRow[]> {
    const { into, exact } = this.options;
    const { metadataStore } = this.backupContext.pool.namespace;
    const rows = await listPathDirectories(metadataStore, stored(into));
    const [bucket] = rows.map(({ ino }) => metadataStore.buckets.get(ino)).filter((each) => each !== undefined);
    // The buckets of a restore that the pool is completing are that restore's own.
    const isChanging = metadataStore.mirrors.changing?.directory === rows.at(-1)?.ino;
    const wasInBucket = (bucket?.createdSeconds ?? 0) <= this.download.outgoing.transfer.target.createdSeconds;
    if (bucket !== undefined && !exact && !isChanging && !(this.#isInPlace && this.#isOwn && wasInBucket)) {
      refuse(
        'EINVAL',
        `${shown(into)} is in the bucket "${bucket.name}", whose users could read the files, ` +
          'and whose rules could delete them',
        'Restore into a directory that is in no bucket, or give --exact.',
      );
    }
    const joinsOthers = this.options.joins === 'directory' && !exact && !(this.#isInPlace && this.#isOwn);
    if (joinsOthers) await this.#refuseBucketsBelow(must(rows.at(-1), 'the root'));
    return rows;
  }

  async #refuseBucketsBelow(top: InodeRow): Promise<void> {
    const { metadataStore } = this.backupContext.pool.namespace;
    for (const { name, directory } of [...metadataStore.buckets.values()]) {
      const above = await listAncestors(metadataStore, directory);
      if (!above.includes(top.ino)) continue;
      refuse(
        'EINVAL',
        `${shown(this.options.into)} holds the bucket "${name}", whose users could read files that go there`,
        'Restore into another directory, or give --exact.',
      );
    }
  }

  #leaveOut = (what: string): void => {
    if (this.#leftOut.length < NOTES_MAX) this.#leftOut.push(what);
  };

  #note = (text: string): void => {
    if (this.notes.length < NOTES_MAX) this.notes.push(text);
  };

  /**
   * After a crash the pool completes a publication by itself. The accounts and the pool's definitions therefore come
   * first, here.
   */
  async plan(): Promise<RestorePlan> {
    const { backupContext, options, isCopy } = this;
    const destination = await this.#destination();
    const accounts = await this.#importAccounts();

    const strangers = isCopy || options.exact || this.#isOwn ? [] : await this.#strangers(accounts);
    const hasOriginals = await this.#hasOriginals();
    if (options.joins !== undefined && options.exact) {
      this.#note(
        'Among other files, --exact brings back only the permissions. Restore into a new directory for the rest.',
      );
    }
    const isBeside = isCopy && !options.exact && hasOriginals && !this.#isInPlace;
    const original = isBeside ? await this.#original() : 0;
    const since = this.#carried?.unconfirmedSince;
    if (since !== undefined) this.#note(unconfirmedText(since));
    const blocks = this.#carried?.blocksPublicAccess === true && backupContext.blocksPublicAccess?.() !== true;
    if (isCopy && options.joins === undefined && backupContext.pool.namespace.metadataStore.ownerQuotas.rows.size > 0) {
      this.#note("The copies count against their owners' quotas until you delete them.");
    }

    const exposure = options.exact
      ? { isExposed: false, keepers: [] }
      : await this.#exposure(destination, hasOriginals, isBeside && original === 0);
    const settings = isCopy ? undefined : await this.#define(strangers);
    return {
      isCopy,
      ...(options.joins !== undefined && { isStaged: true }),
      isExact: options.exact,
      isEarlier: options.isEarlier,
      original,
      strangers,
      publicBlocks: blocks ? PUBLIC_BLOCKS.join() : undefined,
      ...exposure,
      settings,
    };
  }

  /** Returns the accounts if they are wanted, and the point has them. */
  async #importAccounts(): Promise<Buffer | undefined> {
    const { backupContext, download, options } = this;
    const { accounts: isWanted = this.#replacesServer && options.configurer?.takesAccounts === true } = options;
    const accounts = isWanted ? await download.accounts() : undefined;
    if (accounts !== undefined) {
      this.notes.push(...(await backupContext.importAccounts(download.outgoing.transfer.source, accounts, true, true)));
    } else if (this.#replacesServer || isWanted) {
      const reason = isWanted ? 'the point has no accounts' : 'they were not asked for';
      this.#leaveOut(`the S3 users, keys and policies, because ${reason}`);
    }
    return accounts;
  }

  /** Returns true in the pool that made the point, and in one that was restored from it. */
  async #hasOriginals(): Promise<boolean> {
    const { path = [], identity = '' } = this.#carried ?? {};
    const rows = await listPathDirectories(openSavedState(this.backupContext), stored(path));
    if (this.#isOwn) return true;
    // A point without an identity may be of this tree, unless the pool holds nothing but the restore.
    if (identity === '') return (rows[0]?.size ?? 0) > 1;
    return rows.some((row) => inodeIdentity(row) === identity);
  }

  /** The top of a single file is its directory. */
  async #original(): Promise<number> {
    const live = openSavedState(this.backupContext);
    const path = stored(this.#origin);
    const row = await findPathRow(live, path).catch(ignoreAsUnknown);
    if (row === undefined) return 0;
    const directories = await listPathDirectories(live, path);
    return directories.at(-1)?.ino ?? 0;
  }

  #strangers(sent: Buffer | undefined): Promise<string[]> {
    const { namespace, index, secrets } = this.backupContext.pool;
    const { accounts } = namespace.objects;
    return ownUsers({ accounts, index, secrets }, this.download.outgoing.transfer.source, sent).catch(
      orElse(accounts.users().map(({ name }) => name)),
    );
  }

  /**
   * The files are exposed if a directory above the originals kept or keeps users out, and nothing above the new files
   * stands for it.
   * @param isMoved the originals are not at their path any more
   */
  async #exposure(
    destination: readonly InodeRow[],
    hasOriginals: boolean,
    isMoved: boolean,
  ): Promise<Pick<RestorePlan, 'isExposed' | 'keepers' | 'replaced'>> {
    const { backupContext, download, options } = this;
    const live = openSavedState(backupContext);
    // A directory that the files join keeps its permissions, so it counts among those above them.
    const isJoined = options.joins !== undefined;
    const parents = isJoined ? destination : destination.slice(0, -1);
    const top = must(destination.at(-1), 'the root');
    const operator = ownUid();
    if (parents.some((row) => admitsOnly(row, operator))) return { isExposed: false, keepers: [operator] };

    const isMade = backupContext.pool.namespace.metadataStore.mirrors.get(top.ino)?.receipt?.madeDirectory === true;
    const isPrepared = !isMade && !isJoined;
    const replaced = isPrepared && !(await admitsEveryone(live, top)) ? await accessFingerprint(live, top) : undefined;
    const present = await listPrivateAncestors(live, stored(isJoined ? [...options.into, '-'] : options.into));
    const inBackup = privateAncestorsInBackup(download, this.#carried, options.path);
    const aboveOriginals = hasOriginals ? await listPrivateAncestors(live, stored(this.#origin)) : [];
    const ancestors = [...inBackup, ...aboveOriginals].filter((ancestor) => !present.includes(ancestor));
    if (ancestors.includes('')) {
      this.#note(
        'The backup does not say who could enter the directories above these files, so they count as private.',
      );
    }

    // The owner of the top may be one of those who are kept out, unless all those directories are that user's too.
    const owners = new Set(ancestors.map(ownerOfAncestor));
    if (replaced !== undefined) owners.add(top.uid);
    const soleOwner = owners.size === 1 ? [...owners].filter(Number.isInteger) : [];
    const keepers = [operator, ...soleOwner];
    return { isExposed: isMoved || ancestors.length > 0, keepers, replaced };
  }

  async #define(strangers: readonly string[]): Promise<TreeSettings | undefined> {
    const { into, path, definer } = this.options;
    const carried = this.#carried;
    if (carried === undefined) {
      this.#leaveOut(
        'the quotas, storage classes and notification rules, because the point has no readable record of them',
      );
      return undefined;
    }

    const definitions = new RestoredDefinitions(this.backupContext, definer, carried, this.#leaveOut);
    await definitions.classes();
    await definitions.deletedUsers();
    if (into.length === 0) {
      await definitions.ownerQuotas(strangers);
    } else if (carried.ownerQuotas.length > 0 && !this.#isOwn) {
      this.#leaveOut('the quotas of users, uids and gids, which only a restore into / brings back');
    }
    return definitions.targets(settingsWithin(carried.settings, stored(path)), into.length === 0);
  }
}
