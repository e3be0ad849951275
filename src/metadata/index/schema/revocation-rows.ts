/** The markers that let a revocation outlast a recovery of the index (I24). */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { count, type Infer, texts } from '../../../base/data/schemas.js';
import type { IndexStore } from '../api/index-store.js';
import { encodeSetting, jsonSetting, settingRowKey } from './pool-rows.js';

/** The key of a marker that exists while no index backup may have the last revocation. */
export const revokedKey = (): Buffer => settingRowKey('.revoked');

/** Asks for an index backup. It belongs in the transaction that may take access away. */
export function markRevocation(change: { put(key: Uint8Array, value: Uint8Array): void }): void {
  change.put(revokedKey(), encodeSetting('due'));
}

/** The key of the marker that lists, as JSON, the purges that a recovered index lacks. */
export const owedPurgesKey = (): Buffer => settingRowKey('.owed-purges');

/** A purge concerns the snapshots with a lower id than its own. */
const owedPurgesSchema = v.array(v.object({ id: count, path: texts }));
export type OwedPurges = Infer<typeof owedPurgesSchema>;

export async function readOwedPurges(index: Pick<IndexStore, 'get'>): Promise<OwedPurges> {
  return (await jsonSetting(index, owedPurgesKey(), owedPurgesSchema)) ?? [];
}
