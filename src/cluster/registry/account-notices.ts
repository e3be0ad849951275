/**
 * Before each request, a partition checks whether the accounts have changed. Changes are announced in the cluster's
 * first etcd, and this module keeps the partitions that use a further etcd from asking the first one every time.
 *
 * For each change, partition 0 writes a notice into every further etcd. A partition reuses the first etcd's last answer
 * until it sees a new notice, or the answer expires. An etcd that is down or full cannot take a notice. That must not
 * prevent the revocation of a key, so partition 0 then waits until all answers have expired.
 */
import type { Clock } from '../../base/async/clock.js';
import type { KeyValueStore } from '../api/key-value.js';
import { ACCOUNTS_NOTICE_KEY } from '../api/keys.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * A leader whose log is in a further etcd asks the first etcd about the accounts at least this often. A change waits
 * twice as long if a further etcd is down.
 */
export const ACCOUNTS_TRUST_MS = 1500;

export class AccountNotices {
  #last: { readonly notice: number; readonly revision: number; readonly askedMs: number } | undefined;

  constructor(
    private readonly kv: KeyValueStore,
    private readonly partition: number,
    private readonly clock: Pick<Clock, 'monotonicMs' | 'sleep'>,
  ) {}

  /** Partition 0 calls this after its announcement in the first etcd, and before the change. */
  async send(): Promise<void> {
    const { kv, clock } = this;
    // The factor allows for clocks that run at different rates.
    const expiredMs = clock.monotonicMs() + 2 * ACCOUNTS_TRUST_MS;
    const used = ((await kv.logEtcds?.all()) ?? []).filter(({ partitions }) => partitions.length > 0);
    const notice = { put: ACCOUNTS_NOTICE_KEY, value: new Uint8Array(0) };
    const outcomes = await Promise.all(used.map((each) => each.kv.transact([], [notice]).catch(ignoreAsUnknown)));
    const hasMissedAnEtcd = outcomes.includes(undefined);
    if (hasMissedAnEtcd) await clock.sleep(Math.max(0, expiredMs - clock.monotonicMs()));
  }

  /** Returns a revision of the announcements that covers every acknowledged change. @param read asks the first etcd */
  async revision(read: () => Promise<number>): Promise<number> {
    const own = await this.kv.logEtcds?.of(this.partition);
    if (own === undefined) return read();
    const { values } = await own.transact([], [{ get: ACCOUNTS_NOTICE_KEY }]);
    const storedNotice = values[0]?.[0];
    const notice = storedNotice?.modRevision ?? 0;
    const askedMs = this.clock.monotonicMs();
    if (this.#last?.notice !== notice || askedMs - this.#last.askedMs >= ACCOUNTS_TRUST_MS) {
      this.#last = { notice, askedMs, revision: await read() };
    }
    return this.#last.revision;
  }
}
