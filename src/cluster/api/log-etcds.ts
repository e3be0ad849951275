/**
 * The further etcds of a cluster. Each holds the logs of some partitions, while all other keys stay in the first etcd.
 */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import type { LogEtcdRecord, StoredValue } from './key-value.js';

/** Each node may connect to all of them, and each change of the accounts writes to all. */
export const LOG_ETCDS_MAX = 64;

const logEtcdSchema = v.looseObject({
  name: v.string(),
  endpoints: v.pipe(v.array(v.string()), v.minLength(1)),
  partitions: v.array(integer(0)),
});

/** Decodes the list of further etcds. An absent key is an empty list. @throws OperatingError EBADMSG */
export function decodeLogEtcds(stored: StoredValue | undefined): LogEtcdRecord[] {
  if (stored === undefined) return [];
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(logEtcdSchema)), stored.value.toString());
  return parsed.success ? parsed.output : refuse('EBADMSG', `the key ${stored.key} in etcd is damaged`);
}

/** Returns the further etcd that holds a partition's log, or undefined if the first etcd does. */
export function findLogEtcd(
  records: readonly LogEtcdRecord[] | undefined,
  partition: number,
): LogEtcdRecord | undefined {
  return records?.find(({ partitions }) => partitions.includes(partition));
}
