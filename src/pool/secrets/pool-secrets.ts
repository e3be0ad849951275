/**
 * Seals the secrets in the index of a pool without encryption, under a key that no single disk reveals.
 *
 *   first secret ─▶ shares of a new key on the disks ─▶ the feature on the superblocks ─▶ the key's id in the index ─▶
 *   sealed rows
 *
 * A crash between these steps leaves only shares that nothing needs yet. A key is never replaced while it can be
 * recovered, so every index backup and export stays readable.
 */
import { Buffer } from 'node:buffer';
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import type { Clock, Random } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { SharedKey } from '../../base/crypto/key-shares.js';
import { seal, unseal } from '../../base/crypto/sealed.js';
import { SEALED_MARK, type SecretSealer, type StoredSecrets } from '../../base/crypto/stored-secrets.js';
import { OperatingError, refuse } from '../../base/errors.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task } from '../../base/tasks/task.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import { encodeSetting, featureKey, plainRemnantsKey, secretKeyKey } from '../../metadata/index/schema/pool-rows.js';
import type { QuorumLog } from '../../metadata/quorum/api/quorum-log.js';
import { findPlainRows, sealRows } from './plain-rows.js';
import type { ShareFile } from './share-files.js';
import { ShareKeeper } from './share-keeper.js';

/** How often a pool retries what remains to be done for its secrets. */
const SECRETS_POLL_MS = 30_000;
const FEATURE = 'sealed-secrets';
const CONTEXT = Buffer.from('ostraka stored secret');
const LOST = 'the key that protects the stored secrets of this pool cannot be found';
const LOST_HINT =
  "It needs two of the pool's disks, or one and the file POOL_ID.share of the old machine. Bring the disk back, restore that file and restart the pool, or enter the secret again.";

export interface PoolSecretsOptions extends Pick<ServiceDependencies, 'index' | 'diskSet' | 'log'> {
  readonly quorum: Pick<QuorumLog, 'writable' | 'external' | 'purge'>;
  readonly features: { require(features: readonly OptionalFeature[]): Promise<void> };
  readonly environment: {
    readonly clock: Clock;
    readonly random: Random;
    readonly machineShare?: ShareFile | undefined;
    readonly nodes?:
      { know(feature: OptionalFeature): Promise<boolean>; check(feature: OptionalFeature): Promise<void> } | undefined;
  };
}

export class PoolSecrets implements StoredSecrets {
  readonly shares: ShareKeeper;
  readonly #options: PoolSecretsOptions;
  readonly #choosing = new Mutex();
  #task: Task | undefined;
  #current: SharedKey | undefined;
  /** The row that names the pool's key, until that key is found and the secrets are open. */
  #wantedKey: Buffer | undefined;
  #hasNewDisk = true;
  #mayHavePlainRows = true;
  #hasReportedLoss = false;
  #waitsFor: string | undefined;

  private constructor(options: PoolSecretsOptions) {
    const { diskSet, environment, log } = options;
    this.#options = options;
    this.shares = new ShareKeeper(diskSet, environment.machineShare, log);
  }

  /** Loads the shares of the pool's key for secrets. It writes nothing, and succeeds even if the key is lost. */
  static async open(options: PoolSecretsOptions): Promise<PoolSecrets> {
    const secrets = new PoolSecrets(options);
    // An index that was restored may not name the key. New disks still need their shares, for the backups and exports
    // that use it.
    const [row] = await Promise.all([options.index.get(secretKeyKey()), secrets.shares.load()]);
    secrets.#current = secrets.#keyNamedBy(row);
    if (row === undefined || secrets.#current !== undefined) return secrets;
    // A store may be offline only because the leader that was just replaced has written to it once more.
    await options.diskSet.probeNow();
    await secrets.shares.load();
    secrets.#current = secrets.#keyNamedBy(row);
    if (secrets.#current === undefined) secrets.#wantedKey = row;
    return secrets;
  }

  #keyNamedBy(row: Buffer | undefined): SharedKey | undefined {
    return [...this.shares.keys.values()].find(({ id }) => row?.equals(encodeSetting(id)));
  }

  /** Looks for a key that was missing at the start on the disks that have returned. */
  async #recoverKey(reopen: () => Promise<void>): Promise<void> {
    if (this.#wantedKey === undefined) return;
    if (this.#hasNewDisk) {
      this.#hasNewDisk = false;
      await this.shares.load();
    }
    if (this.#keyNamedBy(this.#wantedKey) === undefined) return;
    await reopen();
    this.#wantedKey = undefined;
    this.#options.log('info', 'found the key that protects the stored secrets');
  }

  /**
   * Begins to repair the shares, and to seal what earlier releases stored. The pool must be writable.
   * @param reopen opens the secrets that are kept in memory, once a key that was missing has been found
   */
  start(tasks: Supervisor, reopen: () => Promise<void>): void {
    let rounds = 0;
    const task = tasks.add({
      name: 'secrets',
      what: 'the protection of secrets',
      effect: 'writes',
      everyMs: SECRETS_POLL_MS,
      step: async () => {
        rounds++;
        await this.#recoverKey(reopen);
        return this.#round(rounds === 1);
      },
      undone: () => this.shares.failure,
    });
    this.#task = task;
    this.#options.diskSet.onChange((_number, disk) => {
      if (disk === undefined || task.stopped) return;
      void this.shares.spread();
      this.#hasNewDisk = true;
      if (this.#wantedKey !== undefined) task.wake(0);
    });
    task.start(0);
  }

  async close(): Promise<void> {
    await this.#task?.stop();
    await this.shares.idle();
  }

  /** Says why secrets of an earlier release are still in the clear. */
  get delay(): string | undefined {
    return (
      this.#waitsFor && `Some secret keys are still stored in the clear. The pool seals them once ${this.#waitsFor}.`
    );
  }

  async seal(secret: string): Promise<string> {
    return (await this.#sealer())(secret);
  }

  async sealer(): Promise<SecretSealer> {
    const plain: SecretSealer = (secret) => {
      this.#mayHavePlainRows = true;
      return secret;
    };
    return (await this.#sealerIfKnown()) ?? plain;
  }

  open(stored: string): string {
    if (!stored.startsWith(SEALED_MARK)) return stored;
    const [id = '', sealed = ''] = stored.slice(SEALED_MARK.length).split(':');
    const key = this.shares.keys.get(id);
    const secret = key && unseal(key.reveal(), Buffer.from(sealed, 'base64'), CONTEXT);
    if (secret !== undefined) return secret.toString();
    if (!this.#hasReportedLoss) this.#options.log('error', `${LOST}. ${LOST_HINT}`);
    this.#hasReportedLoss = true;
    throw new OperatingError('ENOKEY', LOST, { hint: LOST_HINT });
  }

  /** Resolves with undefined while a node of the cluster could not open the result. */
  async #sealerIfKnown(): Promise<SecretSealer | undefined> {
    const isKnown = this.#current !== undefined || (await this.#options.environment.nodes?.know(FEATURE)) !== false;
    return isKnown ? this.#sealer() : undefined;
  }

  async #sealer(): Promise<SecretSealer> {
    const { random } = this.#options.environment;
    const key =
      this.#current ?? (await this.#choosing.enqueue(async () => (this.#current ??= await this.#chooseKey())));
    return (secret) =>
      `${SEALED_MARK}${key.id}:${seal(key.reveal(), Buffer.from(secret), CONTEXT, random).toString('base64')}`;
  }

  async #chooseKey(): Promise<SharedKey> {
    const { index, quorum, features, environment } = this.#options;
    if (!quorum.writable) refuse('EROFS', 'the pool is read-only');
    await environment.nodes?.check(FEATURE);
    // The disks may have a key that an older index does not name.
    await this.shares.load();
    const [key = await SharedKey.create(environment.random)] = this.shares.keys.values();
    this.shares.keys.set(key.id, key);
    await this.shares.secure();
    await features.require([FEATURE]);
    await index.transact((tx) => {
      tx.put(featureKey(FEATURE), encodeSetting('yes'));
      tx.put(secretKeyKey(), encodeSetting(key.id));
    });
    return key;
  }

  /** Resolves with what it must wait for, if anything. */
  async #sealPlainRows(): Promise<string | undefined> {
    const { index, environment, log } = this.#options;
    const keys = await findPlainRows(index, environment.clock);
    // One more search follows the last that finds anything, because a transaction may have been under way.
    this.#mayHavePlainRows = keys.length > 0;
    if (keys.length === 0) return undefined;
    // These secrets are as safe as the pool's oldest data. A key that some disks lack would make them less so.
    if (!this.shares.reachesAll) return 'all its disks are online and writable';
    const sealer = await this.#sealerIfKnown();
    if (sealer === undefined) return 'all nodes have been upgraded';
    await this.shares.secure();
    await sealRows(index, environment.clock, keys, sealer);
    log('info', 'sealed the secrets that were stored in the clear', { rows: keys.length });
    return undefined;
  }

  async #round(isFirst: boolean): Promise<void> {
    const { index, quorum } = this.#options;
    // Reading every disk each time would keep the disks awake, and cost a request to each store.
    await this.shares.spread(this.shares.failure === undefined && !isFirst ? 'machine' : 'everywhere');
    if (this.#mayHavePlainRows) this.#waitsFor = await this.#sealPlainRows();
    if ((await index.get(plainRemnantsKey())) === undefined) return;
    await quorum.external?.checkpoint();
    if ((await quorum.purge?.()) !== false) await index.transact((tx) => tx.delete(plainRemnantsKey()));
  }
}
