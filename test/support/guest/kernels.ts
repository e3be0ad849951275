/** Finds the kernels that native/setup.sh has unpacked, and builds the initramfs with which a guest boots one. */
import { chmod, copyFile, mkdir, readdir, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { basename, join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { run } from '../run.js';

/** The drivers that lead to the host's files and to the system disk. The guest loads all others from there. */
const BOOT_MODULES = ['virtio_pci', 'virtio_blk', '9pnet_virtio', '9p', 'overlay', 'crc32c_generic', 'ext4'];

export interface InstalledKernel {
  /** The path of the file that QEMU boots. */
  readonly image: string;
  /** The directory into which the package was unpacked. */
  readonly folder: string;
  /** As `uname -r` prints it. */
  readonly release: string;
}

/** @param version such as "6.1" */
export async function findKernel(version: string): Promise<InstalledKernel | undefined> {
  const cache = process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache');
  const folder = join(cache, 'ostraka', `linux-${version}`);
  const [release] = await readdir(join(folder, 'lib/modules')).catch(() => []);
  if (release === undefined) return undefined;
  return { image: join(folder, 'boot', `vmlinuz-${release}`), folder, release };
}

/** Returns the paths of the boot modules and of those that they need, in the order of loading. */
async function bootModules({ folder, release }: InstalledKernel): Promise<string[]> {
  const { stdout } = await run('/sbin/modprobe', [
    '-d',
    folder,
    '-S',
    release,
    '--show-depends',
    '-a',
    ...BOOT_MODULES,
  ]);
  const paths = [...stdout.matchAll(/^insmod (\S+)/gm)].map(([, path = '']) => path);
  // The driver for a processor feature refuses to load where that feature is missing.
  return [...new Set(paths)].filter((path) => !path.includes('/kernel/arch/'));
}

/** Writes the initramfs to `path`, and uses the directory `path`.tree for its files. */
export async function buildInitramfs(kernel: InstalledKernel, path: string): Promise<void> {
  const tree = `${path}.tree`;
  await mkdir(join(tree, 'bin'), { recursive: true });
  await copyFile('/bin/busybox', join(tree, 'bin/busybox'));
  await copyFile(join(packageRoot, 'test/support/guest/init.sh'), join(tree, 'init'));
  await chmod(join(tree, 'init'), 0o755);

  const modules = await bootModules(kernel);
  for (const module of modules) await copyFile(module, join(tree, basename(module)));
  await writeFile(join(tree, 'modules'), modules.map((module) => basename(module)).join('\n'));
  await writeFile(join(tree, 'module-folder'), join(kernel.folder, 'lib/modules'));
  await run('sh', ['-c', 'find . | /bin/busybox cpio -o -H newc >"$1"', 'sh', path], { cwd: tree });
}
