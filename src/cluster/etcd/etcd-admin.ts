/** Changes and maintains the members of an etcd, with etcd's own API. */
import { isErrno, orElse } from '../../base/errors.js';
import type { EtcdSettings } from '../../pool/config/etcd-settings.js';
import { ETCD_PROBE_MS } from '../limits.js';
import { openEndpoints } from './connect.js';
import type { Endpoint } from './endpoint.js';
import type { EtcdMember, Method } from './messages.js';
import { ETCD_CALL_MS } from '../../pool/config/limits.js';

/** The time limit of a defragmentation, which copies at most etcd's quota of 2 GiB. */
const ETCD_DEFRAGMENT_MS = 300_000;

export type { EtcdMember };

/** The size of the database file of a member of etcd, and how much of it is in use. */
export interface MemberSpace {
  readonly fileBytes: number;
  readonly usedBytes: number;
  /** True if this member has raised the alarm NOSPACE. */
  readonly isFull: boolean;
}

export class EtcdAdmin {
  /** The connections for the regular questions to single members, by URL. */
  readonly #kept = new Map<string, Endpoint>();

  #lastMembers: EtcdMember[] | undefined;

  private constructor(private readonly opened: Awaited<ReturnType<typeof openEndpoints>>) {}

  static async connect(settings: EtcdSettings, clusterName: string): Promise<EtcdAdmin> {
    return new EtcdAdmin(await openEndpoints(settings, clusterName, {}));
  }

  close(): void {
    this.opened.first.close();
    for (const endpoint of this.#kept.values()) endpoint.close();
  }

  /** A member answers this from its own state, so a linearizable read comes first. */
  members(): Promise<EtcdMember[]> {
    return this.opened.first.run(true, async (endpoint) => {
      await endpoint.probe();
      const { members } = await endpoint.call('Cluster/MemberList', {}, ETCD_PROBE_MS);
      this.#lastMembers = members;
      return members;
    });
  }

  /** Returns the last result of `members`, for a process that calls that regularly. */
  async knownMembers(): Promise<EtcdMember[]> {
    return this.#lastMembers ?? this.members();
  }

  /** A learner has no vote, so adding one never costs the majority. */
  addLearner(peerUrl: string): Promise<void> {
    return this.#change('Cluster/MemberAdd', { peerUrls: [peerUrl], isLearner: true });
  }

  /** etcd refuses until the learner has caught up. */
  promote({ id }: EtcdMember): Promise<void> {
    return this.#change('Cluster/MemberPromote', { id });
  }

  /** etcd refuses if the running members that remain would be no majority. */
  remove({ id }: EtcdMember): Promise<void> {
    return this.#change('Cluster/MemberRemove', { id });
  }

  /** Only for a voter: before its latest patches, etcd forgets in this call that a member is a learner. */
  setPeerUrl({ id }: EtcdMember, peerUrl: string): Promise<void> {
    return this.#change('Cluster/MemberUpdate', { id, peerUrls: [peerUrl] });
  }

  /** Returns whether a voter runs, and belongs to the majority. */
  isHealthy(member: EtcdMember): Promise<boolean> {
    return member.name === ''
      ? Promise.resolve(false)
      : this.#ask(member, (own) => own.probe()).then(() => true, orElse(false));
  }

  /** Lets `successor` lead if `member` does, so that the member can pause or leave without an election. */
  handOver(member: EtcdMember, successor: EtcdMember): Promise<void> {
    return this.#at(member, async (own) => {
      const { leader } = await own.call('Maintenance/Status', {}, ETCD_PROBE_MS);
      if (leader === member.id) await own.call('Maintenance/MoveLeader', { target: successor.id }, ETCD_CALL_MS);
    });
  }

  space(member: EtcdMember): Promise<MemberSpace> {
    return this.#ask(member, async (own) => {
      const { dbSize, dbSizeInUse, errors } = await own.call('Maintenance/Status', {}, ETCD_PROBE_MS);
      const { alarms } = errors.length === 0 ? { alarms: [] } : await own.call('Maintenance/Alarm', {}, ETCD_PROBE_MS);
      const isFull = alarms.some(({ memberId, alarm }) => memberId === member.id && alarm === 'NOSPACE');
      return { fileBytes: Number(dbSize), usedBytes: Number(dbSizeInUse), isFull };
    });
  }

  /**
   * Shrinks a member's file, during which the member answers nothing. A full member first drops all history, and then
   * ends its alarm.
   */
  defragment(member: EtcdMember, isFull: boolean): Promise<void> {
    return this.#at(member, async (own) => {
      const { revision } = (await own.call('Maintenance/Status', {}, ETCD_PROBE_MS)).header;
      if (isFull) {
        await own.call('KV/Compact', { revision, physical: true }, ETCD_DEFRAGMENT_MS).catch((thrown: unknown) => {
          if (!isErrno(thrown, 'ESTALE')) throw thrown;
        });
      }
      await own.call('Maintenance/Defragment', {}, ETCD_DEFRAGMENT_MS);
      if (isFull) {
        await own.call(
          'Maintenance/Alarm',
          { action: 'DEACTIVATE', memberId: member.id, alarm: 'NOSPACE' },
          ETCD_CALL_MS,
        );
      }
    });
  }

  /** The caller reads the members again after a failure, so a change is sent only once. */
  async #change(method: Method, request: object): Promise<void> {
    const endpoint = await this.opened.first.run(true, (each) => each.probe().then(() => each));
    await endpoint.call(method, request, ETCD_CALL_MS);
  }

  /** Works like `#at`, but keeps the connection until it fails. */
  async #ask<T>({ clientUrls: [url = ''] }: EtcdMember, use: (own: Endpoint) => Promise<T>): Promise<T> {
    const own = this.#kept.getOrInsertComputed(url, () => this.opened.endpointAt(url));
    try {
      return await use(own);
    } catch (thrown) {
      own.reset('another request has failed');
      throw thrown;
    }
  }

  async #at<T>({ clientUrls: [url = ''] }: EtcdMember, use: (own: Endpoint) => Promise<T>): Promise<T> {
    const own = this.opened.endpointAt(url);
    return use(own).finally(() => own.close());
  }
}
