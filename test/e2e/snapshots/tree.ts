/**
 * A small tree with every kind of file and attribute, and a complete description of a tree, for the tests of snapshots.
 */
import { shell } from '../../support/place.js';

/** The user who may read `acl` but not `private`. */
export const OTHER_USER = ['--reuid=65534', '--regid=65534', '--clear-groups'];

const BUILD = String.raw`
mkdir -p "$1"; cd "$1"; mkdir -p a/b empty closed
echo small >a/small; ln a/small a/b/link; ln -s ../small a/b/symlink; : >nothing
head -c 9000000 /dev/urandom >large
truncate -s 50M sparse; echo middle | dd of=sparse bs=1M seek=20 conv=notrunc status=none
cp /bin/echo program; cp /usr/bin/id set-id; chmod 4755 set-id
mkfifo fifo; mknod -m 666 zero c 1 5
echo odd >"$(printf 'odd\n\033[2J\377')"
echo private >private; echo acl >acl; chmod 600 private acl; setfacl -m u:65534:r acl
echo closed >closed/file; chmod 700 closed; setfacl -d -m g:7:rx a
setfattr -n user.colour -v blue a/small a; setfattr -n trusted.mark -v x large
chown 12:34 large a/b; touch -h -d '2001-02-03 04:05:06.789' a/b/symlink a/small a/b a
`;

const DESCRIBE = String.raw`
cd "$1"; export LC_ALL=C
find . -mindepth 1 \( -type d -printf '%p %M %U:%G %T@\n' -o -printf '%p %M %U:%G %T@ %n %s %l\n' \) | sort
find . -type c -exec stat -c '%n %t:%T' {} +
find . -type f -print0 | sort -z | xargs -0r md5sum
find . -mindepth 1 -print0 | sort -z | xargs -0r getfattr -h -d -m - -e hex
`;

export async function buildTree(path: string): Promise<void> {
  await shell(BUILD, [path]);
}

/**
 * Returns the type, mode, owner, mtime, link count, size, content and extended attributes of everything below a
 * directory.
 */
export async function everythingIn(path: string): Promise<string> {
  return (await shell(DESCRIBE, [path], { limitMs: 600_000 })).stdout;
}
