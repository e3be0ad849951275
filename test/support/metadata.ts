/**
 * Builds and describes trees with all their metadata: owners, modes, times, devices, hard links, extended attributes,
 * ACLs and holes.
 */
import { lstat, readdir, readlink, stat } from 'node:fs/promises';
import { run } from './run.js';
import { sha256 } from './tree.js';

/** Decodes the \ooo escapes that getfattr and getfacl use for special bytes in a name. */
function plainName(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 8)));
}

/** Maps each name to the lines that follow its `# file: NAME`, in a stable order. */
function paragraphs(text: string): Map<string, string> {
  const found = new Map<string, string>();
  for (const paragraph of text.split('\n\n')) {
    const [first = '', ...lines] = paragraph.split('\n');
    if (first.startsWith('# file: ')) {
      found.set(
        plainName(first.slice('# file: '.length)),
        lines
          .filter((line) => line !== '')
          .sort()
          .join(' '),
      );
    }
  }
  return found;
}

/**
 * Describes each path under a directory in one line, with bytes decoded as latin1: type and mode, owner, mtime (ns),
 * device, size, link target or SHA-256, first hard link, link count, extended attributes and ACL. `allTimes` adds ctime
 * and atime.
 */
export async function describeFully(root: string, allTimes = false): Promise<Map<string, string>> {
  const limits = { cwd: root, limitMs: 120_000 };
  const attributes = paragraphs((await run('getfattr', ['-RPhd', '-m', '-', '-e', 'hex', '.'], limits)).stdout);
  const acls = paragraphs((await run('getfacl', ['-RPn', '.'], limits)).stdout);
  const lines = new Map<string, string>();
  const firstNames = new Map<bigint, string>();
  const folders = ['.'];
  for (let folder = folders.shift(); folder !== undefined; folder = folders.shift()) {
    const names = folder === '.' ? ['.'] : [];
    for (const name of [...names, ...(await readdir(bytesOf(root, folder), { encoding: 'latin1' })).sort()]) {
      const path = name === '.' || folder === '.' ? name : `${folder}/${name}`;
      const s = await lstat(bytesOf(root, path), { bigint: true });
      const parts = [
        s.mode.toString(8),
        `${s.uid}:${s.gid}`,
        `mtime ${s.mtimeNs}`,
        `links ${s.nlink}`,
        `device ${s.rdev}`,
      ];
      if (allTimes) parts.push(`ctime ${s.ctimeNs} atime ${s.atimeNs}`);
      if (s.isSymbolicLink()) parts.push(`-> ${await readlink(bytesOf(root, path), { encoding: 'latin1' })}`);
      if (s.isFile()) parts.push(`size ${s.size}`, await sha256(bytesOf(root, path)));
      if (!s.isDirectory()) parts.push(`first ${firstNames.get(s.ino) ?? path}`);
      else if (path !== '.') folders.push(path);
      if (!firstNames.has(s.ino)) firstNames.set(s.ino, path);
      lines.set(path, [...parts, attributes.get(path) ?? '', acls.get(path) ?? ''].join(' | '));
    }
  }
  return lines;
}

function bytesOf(root: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(`${root}/`), Buffer.from(path, 'latin1')]);
}

/** Returns the bytes that the file system has allocated to a file. */
export async function allocatedBytes(path: string): Promise<number> {
  return (await stat(path)).blocks * 512;
}
