/**
 * Applies the records of a restore by the rules of a restore from a snapshot (I17). It acts before readers see the
 * files, and keeps nothing between two transactions that the next daemon would lack.
 */
import { LRUCache } from 'lru-cache';
import {
  changedInode,
  hasName,
  INODE_IMPLICIT,
  type InodeRow,
  INODE_LOCK_FLAGS,
} from '../../../metadata/index/schema/inode-row.js';
import { ACCESS_SETTINGS } from '../../namespace/api/access-settings.js';
import type { ChangeRecord } from '../../namespace/api/change-codec.js';
import {
  heldAccessText,
  holdTrusting,
  listNamedUsers,
  withHold,
  withholdsAccess,
} from '../../namespace/api/held-access.js';
import { heldText } from '../../namespace/api/lifecycle.js';
import { fileType, isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { S3_ACL_XATTR } from '../../namespace/api/object-store.js';
import { inodeIdentity, type RestorePlan } from '../../namespace/api/restore-plan.js';
import type { CarriedBucket } from '../../namespace/api/tree-changes.js';
import { PATH_DIRECTORIES_MAX } from '../limits.js';
import { toText } from '../../objects/keys.js';
import { removeGrants } from '../snapshots/restored-buckets.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import { accessFingerprint, madePrivate } from '../../namespace/tree/private-paths.js';
import { restoreAccess } from '../../namespace/tree/restored-access.js';
import type { ApplyPlan, ApplyStep } from './apply-step.js';
import { endIdleHolds } from './held-buckets.js';
import { holdLifecycles } from './held-lifecycles.js';
import type { ReceiverDependencies } from './receipts.js';
import { holdingName } from './mirror-links.js';
import { applySettings } from './tree-settings.js';

/** The notes about single files must leave room for the others. */
const NAMED_FILES_MAX = 20;
const EXACT = 'To restore everything, give --exact.';

interface Counterpart {
  /** The path from the top. */
  readonly path: string;
  /** The inode that the original tree has there, or 0. */
  readonly ino: Ino;
}

export class Restoring {
  readonly #directories = new LRUCache<Ino, Counterpart>({ max: PATH_DIRECTORIES_MAX });
  readonly #strangers: ReadonlySet<string>;
  #reduced = 0;

  constructor(
    private readonly dependencies: ReceiverDependencies,
    private readonly applying: ApplyPlan,
    private readonly plan: RestorePlan,
  ) {
    this.#strangers = new Set(plan.strangers);
  }

  /** True if `finish` deals with the rules for notifications and replication. */
  get knowsRules(): boolean {
    return this.plan.settings !== undefined;
  }

  /** Takes the place of `ApplyStep.apply`. */
  async apply(step: ApplyStep, record: Exclude<ChangeRecord, { kind: 'bucket' }>): Promise<boolean> {
    const { note } = this.applying;
    const { isCopy } = this.plan;
    if ('offset' in record) return step.apply(record);
    if (record.kind === 'xattr') {
      if (record.name !== S3_ACL_XATTR || !(isCopy || this.#namesStranger(record.value?.toString()))) {
        return step.apply(record);
      }
      note(`The S3 ACLs ${isCopy ? 'of the files' : "that name this pool's own users"} are left out. ${EXACT}`);
      return true;
    }
    if (isCopy && 'place' in record && record.place.kind === 'version') {
      note(`Older versions and delete markers are left out. ${EXACT}`);
    }
    if (isCopy && record.kind === 'marker') return true;
    await this.endNode(step);
    return isCopy && record.kind === 'node' ? this.#copyNode(step, record) : step.apply(record);
  }

  async #copyNode(step: ApplyStep, record: Extract<ChangeRecord, { kind: 'node' }>): Promise<boolean> {
    const { place } = record;
    if ((record.attributes.flags & INODE_LOCK_FLAGS) !== 0 || record.attributes.lockedUntilMs !== 0) {
      this.applying.note(`The copies of locked files are not locked. ${EXACT}`);
    }
    const attributes = {
      ...record.attributes,
      flags: record.attributes.flags & INODE_IMPLICIT,
      lockedUntilMs: 0,
      version: 0,
    };
    if (place.kind !== 'version') return step.apply({ ...record, attributes });
    // Later files may share the data of an older version, so it waits in the holding directory, and ends with that.
    const { links, change } = step;
    const named = { kind: 'name', parent: place.bucket, name: holdingName(change.newIno()) } as const;
    await step.apply({ ...record, attributes, place: named });
    const row = await links.remove(await links.row(step.cursor.node), {
      ...named,
      parent: await step.inoOf(place.bucket),
    });
    await links.hold(row, true, this.dependencies.clock.now());
    return true;
  }

  /** Decides the permissions of the last node, whose extended attributes are complete. It can be repeated. */
  async endNode(step: ApplyStep): Promise<void> {
    const { change, links } = step;
    const { isCopy, isExposed, original, replaced } = this.plan;
    const { node } = step.cursor;
    const { directory } = this.applying;
    let row = node !== 0 && (isCopy || node === directory) ? await change.inode(node) : undefined;
    if (row === undefined || !hasName(row) || row.parent === links.holding) return;
    const { path, ino } = await this.#counterpart(step, row);
    const found = ino === 0 ? undefined : await change.inode(ino);
    const present =
      found && inodeIdentity(found) === inodeIdentity(row) && fileType(found.mode) === fileType(row.mode)
        ? [found]
        : [];
    if (present.length > 0) {
      const made = await restoreAccess(
        change,
        change,
        { source: row, row },
        { present, isExposed: false, isOriginal: true, keepsS3Acl: true },
      );
      ({ row } = made);
      this.dependencies.xattrs.changedBy(change, node);
      for (const { reason } of made.reductions) {
        this.#reduced++;
        this.applying.note(
          this.#reduced > NAMED_FILES_MAX
            ? 'More files have reduced permissions.'
            : `For ${path === '' ? 'the restored directory' : toText(path.slice(1))}, ${reason}.`,
        );
      }
    }
    // A copy is new to the lifecycle rules of a bucket into which it is moved.
    const now = this.dependencies.clock.now();
    change.putInode(isDirectory(row.mode) ? row : changedInode({ ...row, btime: now }, { ctime: now }));
    const opensTop =
      node === directory &&
      (isExposed || (replaced !== undefined && replaced !== (await accessFingerprint(change, row))));
    // An original that was moved or replaced may be closed now, wherever it is.
    if (opensTop || (original !== 0 && present.length === 0)) await this.#closeTop(step);
  }

  async #closeTop({ change, links }: ApplyStep): Promise<void> {
    const top = await links.row(this.applying.directory);
    const { keepers } = this.plan;
    const uid = keepers.includes(top.uid) ? top.uid : (keepers[0] ?? 0);
    if (uid === top.uid && (top.mode & 0o077) === 0) return;
    change.putInode(changedInode(await madePrivate(change, top), { uid }));
    this.dependencies.xattrs.changedBy(change, top.ino);
    if (this.plan.isStaged === true) return;
    const before = `It had the owner ${top.uid} and the mode ${(top.mode & 0o7777).toString(8)}.`;
    this.applying.note(
      `Only the user ${uid} can enter the restored directory, because others may have no access to the originals. ${before}`,
    );
  }

  async #counterpart(step: ApplyStep, row: InodeRow): Promise<Counterpart> {
    const { original } = this.plan;
    if (row.ino === this.applying.directory || original === 0) return { path: '', ino: original };
    const above =
      this.#directories.get(row.parent) ?? (await this.#counterpart(step, await step.links.row(row.parent)));
    this.#directories.set(row.parent, above);
    if (above.ino === 0) return above;
    const name = (await findEntryName(step.change, row)) ?? '';
    return { path: `${above.path}/${name}`, ino: (await step.change.dirent(above.ino, name))?.ino ?? 0 };
  }

  #namesStranger(json: string | undefined): boolean {
    return this.#strangers.size > 0 && listNamedUsers(json).some((name) => this.#strangers.has(name));
  }

  /** Returns the hold on a restored bucket. It trusts the users that this pool and the source have in common. */
  holdOf(carried: CarriedBucket): string | undefined {
    const isCommon = (name: string): boolean => !this.#strangers.has(name) && this.dependencies.hasUser(name);
    const isTrusted = (name: string): boolean =>
      isCommon(name) && (this.plan.isEarlier !== true || name === carried.owner);
    const hold = holdTrusting(withHold(carried, undefined), isTrusted);
    if (this.plan.isExact === true || !withholdsAccess(withHold(carried, hold))) return undefined;
    return hold;
  }

  /** Returns the bucket as it comes back, if it does. */
  bucket(carried: CarriedBucket): CarriedBucket | undefined {
    const { note } = this.applying;
    const { name } = carried;
    if (this.plan.isCopy) {
      note(`The copy of the bucket "${name}" comes without its name, policy, rules and other settings. ${EXACT}`);
      return undefined;
    }
    const settings = new Map(carried.settings);
    if (this.plan.publicBlocks !== undefined) {
      settings.set(ACCESS_SETTINGS.publicBlocks, this.plan.publicBlocks);
      note('The restored buckets have Block Public Access, because their server had it.');
    }
    const owner = this.#strangers.has(carried.owner) ? '' : carried.owner;
    const leftOut = [ACCESS_SETTINGS.policy, ACCESS_SETTINGS.acl].some((each) =>
      this.#namesStranger(settings.get(each)),
    )
      ? removeGrants(settings)
      : [];
    if (owner !== carried.owner) leftOut.push(`its owner "${carried.owner}"`);
    for (const what of leftOut) {
      note(
        `The bucket "${name}" is restored without ${what}, because this pool has its own user of a name that it uses. ${EXACT}`,
      );
    }
    return { ...carried, owner, settings };
  }

  /** Follows the last record. It can be repeated. */
  async finish(): Promise<void> {
    const { dependencies, applying, plan } = this;
    for (const name of await holdLifecycles(dependencies, applying.directory)) applying.note(`The ${heldText(name)}.`);
    for (const name of await endIdleHolds(dependencies, applying.directory)) applying.note(heldAccessText(name));
    if (plan.settings !== undefined) await applySettings(dependencies, applying, plan.settings);
  }
}
