/**
 * Bounds the requests that a router holds or forwards. The leaders apply the limits for each key and the rates, since
 * only they know the signers. Requests of strangers are counted apart, so that they cannot take the places of clients
 * that have shown a valid signature.
 */
import type { S3Limits, Refusals } from '../../frontend/s3/api/load.js';
import { S3Error } from '../../frontend/s3/protocol/errors.js';

/** A request's slot among those that a router holds or forwards. */
export interface RequestSlot {
  /** Moves the request out of the count of strangers. */
  verify(): void;
  /** Lets another stranger take the place, by calling `evict`. A slow body would otherwise keep new clients out. */
  offer(evict: () => void): void;
  /** A second call does nothing. */
  leave(): void;
}

class Count {
  total = 0;
  readonly byAddress = new Map<string, number>();

  add(group: string, change: number): void {
    const count = (this.byAddress.get(group) ?? 0) + change;
    this.total += change;
    if (count > 0) this.byAddress.set(group, count);
    else this.byAddress.delete(group);
  }
}

export class RequestSlots {
  readonly #known = new Count();
  readonly #strangers = new Count();
  /** The places on offer, oldest first, each with its address. */
  readonly #offered = new Map<() => void, string>();

  constructor(
    public limits: S3Limits,
    private readonly refusals: Refusals,
  ) {}

  /** @throws S3Error SlowDown */
  enter(group: string, isKnown: boolean): RequestSlot {
    const first = isKnown ? this.#known : this.#strangers;
    if ((first.byAddress.get(group) ?? 0) >= this.limits.address_requests) {
      this.#makeRoom('address_requests', isKnown, group);
    }
    if (first.total >= this.limits.requests) this.#makeRoom('requests', isKnown);
    let take: (() => void) | undefined;
    let count: Count | undefined = first;
    const moveTo = (next: Count | undefined): void => {
      if (count === undefined) return;
      if (take !== undefined) this.#offered.delete(take);
      count.add(group, -1);
      count = next;
      count?.add(group, 1);
    };
    first.add(group, 1);
    const offer = (evict: () => void): void => {
      if (count !== this.#strangers || take !== undefined) return;
      take = () => {
        moveTo(undefined);
        evict();
      };
      this.#offered.set(take, group);
    };
    return { verify: () => moveTo(this.#known), offer, leave: () => moveTo(undefined) };
  }

  #makeRoom(limit: keyof Refusals, isKnown: boolean, group?: string): void {
    this.refusals[limit]++;
    if (!isKnown) {
      for (const [take, owner] of this.#offered) {
        if (owner === (group ?? owner)) return take();
      }
    }
    throw new S3Error('SlowDown');
  }
}
