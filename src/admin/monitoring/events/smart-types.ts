/**
 * Keeps the device types with which smartctl reaches disks behind USB bridges. They are in the index under the ids of
 * the disks, because the name of a device changes between boots, and many bridges have no serial number of their own.
 */
import * as v from 'valibot';
import { refuse } from '../../../base/errors.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { encodeSetting, jsonSetting, smartTypesKey } from '../../../metadata/index/schema/pool-rows.js';

/** The types jmb39x and jms56x must not match. With them, smartctl sends its commands by overwriting a sector. */
const BRIDGE_TYPE = /^(sat|(usb|snt)[a-z\d]{1,20})(,[a-z\d]{1,10}){0,3}(\/sat)?$/;

const rowSchema = v.array(v.tuple([v.string(), v.pipe(v.string(), v.regex(BRIDGE_TYPE))]));

/** The device types for smartctl, by disk id. */
export type SmartTypes = ReadonlyMap<string, string>;

/** Parses a device type for smartctl. Returns undefined for "auto". @throws OperatingError EINVAL */
export function parseSmartType(text: string): string | undefined {
  const type = text.trim().toLowerCase();
  if (type === 'auto') return undefined;
  if (BRIDGE_TYPE.test(type)) return type;
  return refuse(
    'EINVAL',
    `"${text}" is not a supported device type`,
    'Give auto, sat, or a type of "smartctl --device" that begins with usb or snt, such as usbjmicron or sntrealtek.',
  );
}

/** Returns the stored device types, by disk id. A damaged row counts as empty. */
export async function readSmartTypes(index: Pick<IndexStore, 'get'>): Promise<Map<string, string>> {
  return new Map(await jsonSetting(index, smartTypesKey(), rowSchema));
}

/** Sets or removes the type of one disk, and drops those of former members. Resolves when that is durable. */
export async function storeSmartType(
  index: IndexStore,
  memberIds: readonly string[],
  id: string,
  type: string | undefined,
): Promise<SmartTypes> {
  const stored = await index.transact(async (tx) => {
    const types = await readSmartTypes(tx);
    if (type === undefined) types.delete(id);
    else types.set(id, type);
    const pairs = [...types].filter(([each]) => memberIds.includes(each));
    tx.put(smartTypesKey(), encodeSetting(JSON.stringify(pairs)));
    return new Map(pairs);
  });
  await index.durable();
  return stored.value;
}
