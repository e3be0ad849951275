/**
 * The record that `ostraka apply` of release 0.5 keeps. That command can still use it through `--endpoint`, and
 * released-facts.ts takes it over. A fact is the digest of a topic followed by that of its value. A value may be a
 * secret key, so the row is sealed, and no answer lists it.
 */
import * as v from 'valibot';
import { Mutex } from '../../base/async/mutex.js';
import { about, flag, text, texts } from '../../base/data/schemas.js';
import { crashOnBug } from '../../base/errors.js';
import { readOnlyError } from '../../metadata/index/api/index-store.js';
import { appliedFactsKey, decodeSetting, encodeSetting } from '../../metadata/index/schema/pool-rows.js';
import type { Pool } from '../../pool/pool.js';
import { operation } from '../api/operation.js';
import { FACT_HALF_CHARACTERS, FILE_FACTS_MAX, RECORDED_FACTS_MAX } from '../limits.js';

const fact = v.pipe(text, v.regex(new RegExp(`^[\\w-]{${2 * FACT_HALF_CHARACTERS}}$`)));
/** Returns the first half of a fact, which is the digest of its topic. */
export const factTopic = (each: string): string => each.slice(0, FACT_HALF_CHARACTERS);

/** Sealing may need a transaction of its own, so the row cannot be read and written in one. */
const changing = new Mutex();

/** Returns the recorded facts, or undefined if the row is damaged or the pool has lost the key of its secrets. */
export async function readFacts({ index, secrets }: Pool): Promise<string[] | undefined> {
  const row = await index.get(appliedFactsKey());
  if (row === undefined) return [];
  try {
    return secrets.open(decodeSetting(row)).match(/\S+/g) ?? [];
  } catch (error) {
    crashOnBug(error);
    return undefined;
  }
}

/** Adds facts to the row. If the row has them, nothing is written, so that a full or read-only pool can start. */
async function storeFacts(
  { index, secrets }: Pool,
  before: ReadonlySet<string>,
  facts: readonly string[],
  replaces: boolean,
): Promise<void> {
  const given = new Set(facts);
  const replaced = new Set(replaces ? facts.map(factTopic) : []);
  const others = [...before].filter((each) => !given.has(each) && !replaced.has(factTopic(each)));
  const after = [...others, ...given].slice(-RECORDED_FACTS_MAX);
  if (after.length === before.size && after.every((each) => before.has(each))) return;

  if (!index.writable) throw readOnlyError('EROFS');
  const row = encodeSetting(await secrets.seal(after.join(' ')));
  await index.transact((tx) => tx.put(appliedFactsKey(), row));
  await index.durable();
}

export const applyRecordOperation = operation({
  name: 'apply-record',
  summary: 'Look up or record the digests that "ostraka apply" of release 0.5 keeps',
  access: 'token',
  route: 'accounts',
  changes: ({ store }) => store !== undefined,
  discloses: true,
  request: {
    facts: v.pipe(v.array(fact), v.maxLength(FILE_FACTS_MAX)),
    store: about(
      '`replace` also forgets the other values of their topics.',
      v.optional(v.picklist(['add', 'replace'])),
    ),
  },
  answer: v.object({
    known: about('The given facts that were recorded before.', texts),
    lost: about('The record could not be read.', flag),
  }),
  audit: { fields: ['store'] },
  run: ({ pool }, { facts, store }) =>
    changing.enqueue(async () => {
      const recorded = await readFacts(pool);
      const before = new Set(recorded);
      if (store !== undefined) await storeFacts(pool, before, facts, store === 'replace');
      return { known: facts.filter((each) => before.has(each)), lost: recorded === undefined };
    }),
});
