/**
 * Bounds the requests that a router holds or forwards. The leaders apply the limits for each key and the rates, since only they know the
 * signers. Requests of strangers are counted apart, so that they cannot take the places of clients that have shown a valid signature.
 */
import type { Limits, Refusals } from '../../frontend/s3/api/load.js';
import { S3Error } from '../../frontend/s3/protocol/errors.js';

export interface Place {
  /** Moves the request out of the count of strangers. */
  verify(): void;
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

export class InFlight {
  readonly #known = new Count();
  readonly #strangers = new Count();

  constructor(
    private readonly limits: Limits,
    private readonly refusals: Refusals,
  ) {}

  /** @throws S3Error SlowDown */
  enter(group: string, isKnown: boolean): Place {
    const first = isKnown ? this.#known : this.#strangers;
    if ((first.byAddress.get(group) ?? 0) >= this.limits.address_requests) this.#refuse('address_requests');
    if (first.total >= this.limits.requests) this.#refuse('requests');
    let count: Count | undefined = first;
    const moveTo = (next: Count | undefined): void => {
      if (count === undefined) return;
      count.add(group, -1);
      (count = next)?.add(group, 1);
    };
    first.add(group, 1);
    return { verify: () => moveTo(this.#known), leave: () => moveTo(undefined) };
  }

  #refuse(limit: keyof Refusals): never {
    this.refusals[limit]++;
    throw new S3Error('SlowDown');
  }
}
