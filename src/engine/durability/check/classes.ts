/** Checks that every inode has a storage class that is defined. */
import { classKey, classOf, withClass } from '../../../metadata/index/schema/class-rows.js';
import { inodes, type Reading } from '../survey/rows.js';
import type { Findings, Repair } from './finding.js';
import { featureKey } from '../../../metadata/index/schema/pool-rows.js';

export async function checkClasses(reading: Reading, findings: Findings): Promise<void> {
  const { view } = reading;
  if ((await view.get(featureKey('classes'))) === undefined) return;
  const isDefined = new Map([[0, true]]);
  for await (const { ino, row } of inodes(reading)) {
    const number = row === undefined ? 0 : classOf(row);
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

function reset(ino: number): Repair {
  return async (change) => {
    const row = await change.inode(ino);
    if (row === undefined || classOf(row) === 0 || (await change.get(classKey(classOf(row)))) !== undefined) {
      return false;
    }
    change.putInode(withClass(row, 0));
    return true;
  };
}
