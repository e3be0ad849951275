/** Wraps an object and replaces some of its members. */
import type { Disk, DiskFile } from '../../../src/data/disk/device/disk.js';
import type { DiskOpener } from '../../../src/data/disk/identity/disk-opener.js';
import type { SimulatedDisk } from '../../support/simulated/disk.js';

/** The same object, with some of its members replaced. */
export function over<T extends object>(inner: T, members: Partial<T>): T {
  return new Proxy(inner, {
    get(target, name) {
      if (Object.hasOwn(members, name)) return Reflect.get(members, name);
      return own(target, name);
    },
  });
}

/** A member as its own object has it. */
function own(target: object, name: string | symbol): unknown {
  const value: unknown = Reflect.get(target, name, target);
  return typeof value === 'function' ? (value.bind(target) as unknown) : value;
}

/** Wraps an opener so that each file it opens has the members that `change` returns. */
export function onFiles(
  inner: DiskOpener,
  change: (file: DiskFile, disk: SimulatedDisk) => Partial<DiskFile>,
): DiskOpener {
  return over(inner, {
    openDisk: async (path, identify, forReading) => {
      const disk = await inner.openDisk(path, identify, forReading);
      const outer: Disk = over(disk, {
        open: async (name, mode) => {
          const file = await disk.open(name, mode);
          return over(file, { disk: outer, ...change(file, disk as SimulatedDisk) });
        },
      });
      return outer;
    },
  });
}
