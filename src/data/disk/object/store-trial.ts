/**
 * Tries what a pool will need of a store before it becomes a disk, so that an unsuitable one is refused while nothing
 * depends on it.
 */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../base/async/clock.js';
import { newUuid } from '../../../base/data/ids.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import { STORE_RECORD_BYTES_MAX } from '../limits.js';
import { catalogPartKey, PARTS_PREFIX } from './catalog-format.js';
import { type ObjectClient, UnclearSetting } from './object-client.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** The large object repeats a random block of this size. It is odd, so that the bytes at a wrong offset differ. */
const BLOCK_BYTES = 4 * KiB + 1;
const RANGE = { offset: STORE_RECORD_BYTES_MAX - 3 * BLOCK_BYTES, bytes: 2 * BLOCK_BYTES };
/** A store may answer with empty pages, but not with this many for two objects. */
const PAGES_MAX = 16;

class Trial {
  /** The objects are parts that no file names, so a sweep deletes any that stay. */
  readonly keys: readonly [string, string];
  readonly #prefix: string;
  readonly #block: Buffer;

  constructor(
    private readonly client: ObjectClient,
    random: Random,
  ) {
    const run = newUuid(random);
    this.keys = [catalogPartKey(run, 0), catalogPartKey(run, 1)];
    this.#prefix = `${PARTS_PREFIX}${run}/`;
    this.#block = Buffer.from(random.bytes(BLOCK_BYTES));
  }

  async run(): Promise<string[]> {
    const { client, keys } = this;
    const [small, large] = keys;
    const content = Buffer.alloc(STORE_RECORD_BYTES_MAX, this.#block);
    await this.#step('writing', () => client.create(small, [this.#block]));
    await this.#step('reading what was written', async () => this.#block.equals(await client.read(small)));
    // A store that hides its settings shows its versioning only in the answer to a write.
    const warnings = await checkSettings(client);
    await this.#step(`writing ${content.length} bytes`, () => client.create(large, [content]));
    const wanted = content.subarray(RANGE.offset, RANGE.offset + RANGE.bytes);
    await this.#step('reading a range', async () => wanted.equals(await client.read(large, RANGE)));
    await this.#step(
      'listing new objects',
      async () => (await this.#list()) === `${small} ${BLOCK_BYTES},${large} ${content.length}`,
    );
    await this.#step('listing after a key', async () => (await this.#list(small)) === `${large} ${content.length}`);
    await this.#step('listing with a delimiter', async () => {
      const { prefixes } = await client.list({ prefix: this.#prefix.slice(0, -1), delimited: true });
      return prefixes.includes(this.#prefix);
    });
    const hasConditions = await this.#refusesOverwrite(small);
    await this.#step('deleting', async () => {
      await client.delete(keys);
      return (await this.#list()) === '';
    });
    if (hasConditions) return warnings;
    return [
      ...warnings,
      `the store ${client.address} ignores conditional writes, so it cannot stop a second machine from overwriting the pool's data.`,
    ];
  }

  async #refusesOverwrite(key: string): Promise<boolean> {
    let refuses = false;
    await this.#step('a conditional write', () =>
      this.client.create(key, [Buffer.from('other')]).catch((thrown: unknown) => {
        refuses = isErrno(thrown, 'EEXIST');
        if (!refuses) throw thrown;
      }),
    );
    return refuses;
  }

  /** Lists one object on each page. */
  async #list(after?: string): Promise<string> {
    const found: string[] = [];
    let token: string | undefined;
    for (let pages = 0; pages === 0 || (token !== undefined && pages < PAGES_MAX); pages++) {
      const page = await this.client.list({ prefix: this.#prefix, after, token, limit: 1 });
      found.push(...page.objects.map(({ key, bytes }) => `${key} ${bytes}`));
      token = page.next;
    }
    return found.join(',');
  }

  /** @param action resolves with false if the store's answer is wrong */
  async #step(what: string, action: () => Promise<unknown>): Promise<void> {
    const disk = this.client.address;
    const outcome = await action().catch((thrown: unknown) => {
      const { code, message, hint } = asOperatingError(thrown);
      throw new OperatingError(code, `the trial of ${what} failed: ${message}`, { disk, hint });
    });
    if (outcome === false) {
      throw new OperatingError('ENOTSUP', `the trial of ${what} got a wrong answer from the store`, {
        disk,
        hint: 'A pool needs a store that is consistent after each write, without a cache before it.',
      });
    }
  }
}

/** Resolves with warnings. */
async function checkSettings(client: ObjectClient): Promise<string[]> {
  const harmful = await client.harmfulSetting?.();
  if (harmful === undefined) return [];
  if (harmful instanceof UnclearSetting) return [`at the store ${client.address}, ${harmful.message}.`];
  throw harmful;
}

/**
 * Resolves with warnings about what the pool can do without. It leaves no object behind, as far as the store allows.
 * @throws OperatingError that names what failed
 */
export async function tryStore(client: ObjectClient, random: Random): Promise<string[]> {
  // The check of the settings comes first, because Object Lock would keep the trial's objects.
  await checkSettings(client);
  const trial = new Trial(client, random);
  try {
    return await trial.run();
  } catch (error) {
    await client.delete(trial.keys).catch(ignoreInCleanup);
    throw error;
  }
}
