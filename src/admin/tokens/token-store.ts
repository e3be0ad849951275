/**
 * Stores the tokens of the HTTP API, as a JSON array in one row among the operator's settings. A recovery of the index keeps that row as it
 * is, and so does not bring a deleted token back. Only the SHA-256 of a token is stored.
 */
import * as v from 'valibot';
import { DecodeError } from '../../base/data/bytes.js';
import { text, about, texts, flag, count, type Infer } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { decodeSetting, encodeSetting, settingKey } from '../../index/schema/pool-rows.js';
import { TOKENS_BYTES_MAX } from '../limits.js';

export const tokenReportSchema = v.object({
  name: text,
  scope: about('Names of operations, or their beginnings followed by *.', texts),
  read_only: flag,
  created_at: about('Seconds since 1970.', count),
  expires_at: v.nullable(count),
});
const storedSchema = v.array(v.looseObject({ ...tokenReportSchema.entries, sha256: text }));

export type Token = Infer<typeof storedSchema>[number];

const tokensKey = (): Buffer => settingKey('admin-tokens');

/** @throws DecodeError */
export async function readTokens(view: Pick<IndexStore, 'get'>): Promise<readonly Token[]> {
  const value = await view.get(tokensKey());
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), storedSchema), value === undefined ? '[]' : decodeSetting(value));
  if (!parsed.success) throw new DecodeError('the tokens in the index cannot be read');
  return parsed.output;
}

/** Resolves when the change is durable. The row stays even if it is empty, because a recovery would fill its absence from the backup. */
export async function changeTokens(index: IndexStore, change: (tokens: readonly Token[]) => readonly Token[]): Promise<void> {
  await index.transact(async (tx) => {
    const value = encodeSetting(JSON.stringify(change(await readTokens(tx))));
    if (value.length > TOKENS_BYTES_MAX)
      throw new OperatingError('E2BIG', 'the pool has too many tokens', { hint: 'Delete those that have expired or are not in use.' });
    tx.put(tokensKey(), value);
  });
  await index.durable();
}
