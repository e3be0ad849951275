/** A model of who may read and change a file. It shares no code with the product. */

export interface Person {
  readonly uid: number;
  readonly gid: number;
}

/** A file or a directory. An ACL is a mode with entries for further users and groups, and its group bits as a mask. */
export interface ModelNode extends Person {
  readonly mode: number;
  readonly acl?: { readonly group: number; readonly user: readonly [id: number, bits: number] } | undefined;
  /** True for what S3 has made, until the mount writes to it. */
  readonly isStored: boolean;
  /** Undefined for a directory. */
  readonly content?: string;
}

/** The nodes by their paths. The empty path is the bucket's directory. */
export type ModelTree = Map<string, ModelNode>;

export const READ = 4;
export const WRITE = 2;
export const SEARCH = 1;

export function permits(node: ModelNode, who: Person | 'public', wanted: number): boolean {
  if (who === 'public') return (node.mode & wanted) === wanted && permits(node, { uid: 65_534, gid: 65_534 }, wanted);
  const groupBits = (node.mode >> 3) & 7;
  let bits = node.mode & 7;
  if (who.uid === node.uid) bits = node.mode >> 6;
  else if (who.uid === node.acl?.user[0]) bits = node.acl.user[1] & groupBits;
  else if (who.gid === node.gid) bits = (node.acl?.group ?? 7) & groupBits;
  return (bits & wanted) === wanted;
}

function admitsAllReaders({ mode, acl }: ModelNode): boolean {
  return (mode & 0o644) === 0o644 && (acl === undefined || (acl.group & acl.user[1] & READ) !== 0);
}

/**
 * Returns true if all directories above a path allow `wanted`. The bucket's own directory does not count for a name
 * directly in it, unless that leads to a file which S3 has not stored, or which was restricted since, or the
 * public asks.
 */
export function passes(tree: ModelTree, path: string, who: Person | 'public', wanted = SEARCH): boolean {
  const file = tree.get(path);
  const isAsStored = file === undefined || (file.isStored && who !== 'public' && admitsAllReaders(file));
  if (isAsStored && !path.includes('/')) return true;
  const above = [...tree].filter(([each]) => each === '' || path.startsWith(`${each}/`));
  return above.every(([, node]) => permits(node, who, wanted));
}

export function mayRead(tree: ModelTree, path: string, who: Person | 'public'): boolean {
  const node = tree.get(path);
  return node !== undefined && passes(tree, path, who) && permits(node, who, READ);
}

/** Returns the permissions in the form that `DoorsRig.permit` takes. */
export function formatPermissions({ mode, acl }: ModelNode): number | string {
  if (acl === undefined) return mode;
  return `u::${mode >> 6},u:${acl.user.join(':')},g::${acl.group},m::${(mode >> 3) & 7},o::${mode & 7}`;
}
