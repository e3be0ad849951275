/**
 * Gives a pool the classes, targets and owners' quotas of a point. What the pool has defined itself stays, so this can
 * be repeated.
 */
import { asOperatingError, refuse } from '../../../base/errors.js';
import { formatCode } from '../../../base/values/code.js';
import { isOwnerId, type OwnerId } from '../../../metadata/index/schema/quota-row.js';
import type { TreeSettings } from '../../../engine/namespace/api/restore-plan.js';
import type { Carried } from '../common/carried-definitions.js';
import type { BackupContext } from '../common/backup-context.js';

type CarriedTarget = Carried['targets'][number];

/**
 * Defines classes, quotas and targets for a restore. It makes the checks of the operator's commands. Its methods throw
 * an OperatingError.
 */
export interface Definer {
  defineClass(wanted: Carried['classes'][number]): Promise<void>;
  setOwnerQuota(
    owner: OwnerId,
    limits: { readonly bytesMax: number | null; readonly inodesMax: number | null },
  ): Promise<void>;
  /** @param access as JSON */
  addTarget(name: string, access: string, settings: Pick<CarriedTarget, 'buckets' | 'backlogMax'>): Promise<void>;
}

export class RestoredDefinitions {
  constructor(
    private readonly backupContext: BackupContext,
    private readonly definer: Definer,
    private readonly carried: Carried,
    /** Names something that has not come back. */
    private readonly leaveOut: (what: string) => void,
  ) {}

  #leftOut(what: string, advice = ''): (thrown: unknown) => void {
    return (thrown) => this.leaveOut(`${what}, because ${asOperatingError(thrown).message}${advice}`);
  }

  async classes(): Promise<void> {
    const { classes } = this.backupContext.pool.namespace.metadataStore;
    for (const wanted of this.carried.classes) {
      const what = `the storage class ${wanted.name} (${formatCode(wanted)})`;
      const present = classes.all().find(({ name }) => name === wanted.name);
      if (present === undefined) {
        await this.definer.defineClass(wanted).catch(this.#leftOut(what));
      } else if (formatCode(present) !== formatCode(wanted)) {
        this.leaveOut(`${what}, which keeps this pool's code, ${formatCode(present)}`);
      }
    }
  }

  /** Reserves the names, to which restored ACLs and policies may still grant access. */
  async deletedUsers(): Promise<void> {
    const { accounts } = this.backupContext.pool.namespace.objects;
    const taken = new Set([...accounts.users(), ...accounts.deletedUsers()].map(({ name }) => name));
    for (const name of this.carried.deletedUsers.filter((each) => !taken.has(each))) {
      await accounts
        .edit((edit) => {
          if (edit.user(name) !== undefined) return;
          // Deleting a user reserves its name.
          const user = edit.putUser({ name, uid: 0, gid: 0, policies: [], groups: [], disabled: true });
          edit.deleteUser(user.name);
        })
        .catch(this.#leftOut(`the reserved name "${name}"`));
    }
  }

  async ownerQuotas(strangers: readonly string[]): Promise<void> {
    const { metadataStore } = this.backupContext.pool.namespace;
    const others = new Set(strangers.map((name) => `user:${name}`));
    for (const [owner, bytesMax, inodesMax] of this.carried.ownerQuotas) {
      if (others.has(owner)) {
        this.leaveOut(`the quota of ${owner}, because this pool has its own user of that name`);
      } else if (isOwnerId(owner) && !metadataStore.ownerQuotas.rows.has(owner)) {
        await this.definer.setOwnerQuota(owner, { bytesMax, inodesMax }).catch(this.#leftOut(`the quota of ${owner}`));
      }
    }
  }

  /**
   * Returns the settings without the rules whose target is another server in this pool.
   * @param all also adds the targets that no rule names
   */
  async targets(settings: TreeSettings, all: boolean): Promise<TreeSettings> {
    const { backupContext, carried } = this;
    const named = new Set(settings.rules.flatMap(({ notification }) => notification.map(({ target }) => target)));
    const present = new Map(backupContext.pool.namespace.outbox.targets().map((target) => [target.name, target]));
    for (const target of carried.targets) {
      const { name, address } = target;
      const found = present.get(name);
      if (found?.address === address) {
        present.delete(name);
      } else if (found === undefined && (all || named.has(name))) {
        await this.#add(target).catch(
          this.#leftOut(`the target "${name}" at ${address}`, '; its rules take effect once you add it'),
        );
      }
    }

    for (const name of named) {
      if (present.has(name)) {
        this.leaveOut(`the rules for the target "${name}", because it is another server in this pool`);
      }
    }
    return {
      ...settings,
      rules: settings.rules.map((each) => ({
        ...each,
        notification: each.notification.filter(({ target }) => !present.has(target)),
      })),
    };
  }

  async #add({ name, access, buckets, backlogMax }: CarriedTarget): Promise<void> {
    if (access === undefined) {
      refuse('ENOKEY', 'its URL and token travel only to an encrypted repository, or with --accounts');
    }
    await this.definer.addTarget(name, access, { buckets, backlogMax });
  }
}
