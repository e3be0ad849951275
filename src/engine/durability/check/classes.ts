/** Checks that every inode has a storage class that is defined. */
import { classKey, inodeStorageClass, withClass } from '../../../metadata/index/schema/class-rows.js';
import { inodes, type Reading } from '../survey/rows.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { featureKey } from '../../../metadata/index/schema/pool-rows.js';

export async function checkClasses(reading: Reading, findings: FindingCollector): Promise<void> {
  const { view } = reading;
  if ((await view.get(featureKey('classes'))) === undefined) return;
  const isDefined = new Map([[0, true]]);
  for await (const { ino, row } of inodes(reading)) {
    const number = row === undefined ? 0 : inodeStorageClass(row);
    if (!isDefined.has(number)) isDefined.set(number, (await view.get(classKey(number))) !== undefined);
    if (isDefined.get(number) === false) {
      findings.add(
        'class-missing',
        { ino },
        `inode ${ino} has the storage class ${number}, which is not defined`,
        'it gets the class STANDARD',
        reset(ino),
      );
    }
  }
}

function reset(ino: number): IndexRepair {
  return async (change) => {
    const row = await change.inode(ino);
    if (
      row === undefined ||
      inodeStorageClass(row) === 0 ||
      (await change.get(classKey(inodeStorageClass(row)))) !== undefined
    ) {
      return false;
    }
    change.putInode(withClass(row, 0));
    return true;
  };
}
