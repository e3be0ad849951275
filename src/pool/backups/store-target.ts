/** A prefix in an S3 store as the target of a backup. */
import { refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { Incoming, KeptState } from '../../namespace/api/replicas.js';
import { throttleTo } from '../../replication/pump.js';
import type { BackupStore, StoreOptions } from '../../replication/store/api.js';
import { openStore } from '../../replication/store/open-store.js';
import type { TargetAccess } from './definitions.js';
import type { PointReport } from './results.js';
import { expiredPoints } from './retention.js';
import { stored } from './site.js';
import type { Delivered, Delivery, Download, Target, TargetOptions } from './target.js';

export function storeOptions({ address, credentials }: TargetAccess, { clock, random, signal, limit }: TargetOptions): StoreOptions {
  return { address, credentials, clock, random, signal, throttle: limit === undefined ? undefined : throttleTo(limit, clock, signal) };
}

export class StoreTarget implements Target {
  private constructor(
    private readonly store: BackupStore,
    private readonly options: TargetOptions,
  ) {}

  static async open(access: TargetAccess, options: TargetOptions): Promise<StoreTarget> {
    const key = access.key ?? refuse('EINVAL', 'the request for a store needs the field "key"');
    return new StoreTarget(await openStore(storeOptions(access, options), key), options);
  }

  get sentBytes(): number {
    return this.store.traffic.sentBytes;
  }

  async points(): Promise<PointReport[]> {
    return (await this.store.points()).map(({ number, state, bytes, addedBytes, nodes }) => {
      return { point: String(number), state: state.id, at: state.createdSeconds, bytes, added_bytes: addedBytes, files: nodes };
    });
  }

  /** A store knows files by their inode numbers, which a received state has in common with no point. */
  async standing(_states: unknown, own: readonly KeptState[]): ReturnType<Target['standing']> {
    const kept = new Set((await this.store.points()).map(({ state }) => state.id));
    return { base: own.findLast(({ state }) => kept.has(state.id)), interrupted: await this.store.interrupted() };
  }

  async incoming({ transfer, accounts, definitions }: Delivery): Promise<Incoming<Delivered>> {
    const incoming = await this.store.incoming(transfer, { accounts, definitions });
    return {
      position: incoming.position,
      copiesData: incoming.copiesData,
      add: (changes) => incoming.add(changes),
      finish: (onProgress) => incoming.finish(onProgress).then(() => ({ expired: 0, notes: [] })),
      close: () => incoming.close(),
    };
  }

  /** A new pool must not expire the history of the machine that it replaces, unless the operator has said so. */
  async expire({ transfer, keep, expiresOthers }: Delivery): Promise<Delivered> {
    const all = await this.store.points();
    const own = all.filter(({ source }) => expiresOthers || source === transfer.source);
    const { removedPoints, retainedPoints, vanishedPoints } = await this.store.expire(
      expiredPoints(keep, own, ({ state }) => state.createdSeconds),
    );
    const notes =
      retainedPoints === 0 ? [] : [`Object Lock still retains ${plural(retainedPoints, 'point')} that --keep does not ask for.`];
    if (vanishedPoints > 0) notes.push(`Something else has deleted ${plural(vanishedPoints, 'point')} from the store.`);
    if (keep !== undefined && own.length < all.length)
      notes.push(
        `The store keeps ${plural(all.length - own.length, 'point')} of other pools. Only a backup with --expire-others removes those.`,
      );
    return { expired: removedPoints, notes };
  }

  async download({ point }: PointReport, path: readonly string[], withAccounts: boolean): Promise<Download> {
    const found =
      (await this.store.points()).find(({ number }) => String(number) === point) ?? refuse('ENOENT', 'the point has just expired');
    const accounts = withAccounts ? await this.store.accounts(found) : undefined;
    const definitions = await this.store.definitions(found);
    return { outgoing: await this.store.outgoing(found, stored(path)), accounts: async () => accounts, definitions };
  }

  async check({ latest, quick }: { readonly latest: boolean; readonly quick: boolean }): ReturnType<Target['check']> {
    const { gauge } = this.options;
    const newest = (await this.store.points()).slice(-1);
    const { points, damagedPoints, readBytes, problems } = await this.store.check({
      onlyNewest: latest,
      readsData: !quick,
      onProgress: (done, total) => gauge.mirror({ done_bytes: done, total_bytes: total, fraction: total === 0 ? null : done / total }),
    });
    const summary = damagedPoints.length === 0 ? [] : [`These points do not restore completely: ${damagedPoints.join(', ')}.`];
    return {
      points,
      read_bytes: readBytes,
      problems: [...problems, ...summary],
      isNewestDamaged: newest.some(({ number }) => damagedPoints.includes(number)),
    };
  }

  async close(): Promise<void> {
    this.store.close();
  }
}
