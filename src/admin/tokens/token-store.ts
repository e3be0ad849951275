/**
 * Stores the tokens of the HTTP API, as a JSON array in one row of the index. Only the SHA-256 of a token is stored.
 */
import * as v from 'valibot';
import { DecodeError } from '../../base/data/bytes.js';
import { text, about, texts, flag, count, type Infer } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, tokensKey } from '../../metadata/index/schema/pool-rows.js';

/**
 * The size of all tokens together. They are in one row of the index, which every request of the HTTP API reads. This is
 * room for about 200.
 */
const TOKENS_BYTES_MAX = 48 * 1024;

export const tokenReportSchema = v.object({
  name: text,
  scope: about('Names of operations, or their beginnings followed by *.', texts),
  read_only: flag,
  created_at: about('Seconds since 1970.', count),
  expires_at: v.nullable(count),
});
const storedSchema = v.array(v.looseObject({ ...tokenReportSchema.entries, sha256: text }));

export type AdminToken = Infer<typeof storedSchema>[number];

/** Anyone can have the row read, so it is parsed only when it has changed. */
let last: { readonly json: string; readonly tokens: readonly AdminToken[] } | undefined;

/** Returns the stored tokens. @throws DecodeError */
export async function readTokens(view: Pick<IndexStore, 'get'>): Promise<readonly AdminToken[]> {
  const value = await view.get(tokensKey());
  const json = value === undefined ? '[]' : decodeSetting(value);
  if (json === last?.json) return last.tokens;
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), storedSchema), json);
  if (!parsed.success) throw new DecodeError('the tokens in the index cannot be read');
  last = { json, tokens: parsed.output };
  return last.tokens;
}

/** Resolves when the change is durable. */
export async function changeTokens(
  index: IndexStore,
  change: (tokens: readonly AdminToken[]) => readonly AdminToken[],
): Promise<void> {
  await index.transact(async (tx) => {
    const tokens = await readTokens(tx);
    const value = encodeSetting(JSON.stringify(change(tokens)));
    if (value.length > TOKENS_BYTES_MAX) {
      throw new OperatingError('E2BIG', 'the pool has too many tokens', {
        hint: 'Delete those that have expired or are not in use.',
      });
    }
    tx.put(tokensKey(), value);
  });
  await index.durable();
}
