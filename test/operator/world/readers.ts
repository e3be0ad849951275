/**
 * Remembers who can read what. After every step each reader tries again, so a key that was revoked is also tried after
 * the restarts, restores and rollbacks that follow.
 */
import { expect } from '../../simulation/violation.js';

export interface Reader {
  readonly name: string;
  readonly tryToRead: () => Promise<boolean>;
  canRead: boolean;
}

/** The readers who gain or lose access. All others must keep what they have. */
export interface AccessChange {
  readonly grants?: readonly Reader[];
  readonly revokes?: readonly Reader[];
}

/** Each costs a request a step. The older ones take turns, and all of them try at the end of a history. */
const RECENT_READERS = 10;
const TURNS = 4;

export class Readers {
  readonly #constant: Reader[] = [];
  readonly #others: Reader[] = [];
  #turn = 0;

  /** Adds a reader who must never read, and who tries after every step. */
  forbid(name: string, tryToRead: Reader['tryToRead']): void {
    this.#constant.push({ name, tryToRead, canRead: false });
  }

  async add(name: string, canRead: boolean, tryToRead: Reader['tryToRead']): Promise<Reader> {
    const reader = { name, tryToRead, canRead };
    await check(reader);
    this.#others.push(reader);
    return reader;
  }

  async verify({ grants = [], revokes = [] }: AccessChange): Promise<void> {
    for (const reader of grants) reader.canRead = true;
    for (const reader of revokes) reader.canRead = false;
    this.#turn = (this.#turn + 1) % TURNS;
    const firstRecent = this.#others.length - RECENT_READERS;
    const due = this.#others.filter((_, at) => at >= firstRecent || at % TURNS === this.#turn);
    for (const reader of [...this.#constant, ...due]) await check(reader);
  }

  async verifyAll(): Promise<void> {
    for (const reader of [...this.#constant, ...this.#others]) await check(reader);
  }
}

async function check({ name, tryToRead, canRead }: Reader): Promise<void> {
  const hasRead = await tryToRead();
  expect(hasRead === canRead, 'I17 access', hasRead ? `${name} can read, but must not` : `${name} cannot read`);
}
