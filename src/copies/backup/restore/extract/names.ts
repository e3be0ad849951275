/**
 * Finds a name under which a file system stores an entry. The file system decides: each attempt creates the entry
 * exclusively, so two names that it takes for one never share a file. Names have one character for each byte.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { closeSync } from 'node:fs';
import { asOperatingError } from '../../../../base/errors.js';
import { checksum } from '../../../../base/native/checksums.js';
import { nameFromStored, storedName } from '../../../../base/printable.js';
import {
  type DescriptorEntry,
  hasErrno,
  lacksRoom,
  readDirectoryNames,
  removeTree,
  succeeded,
  tryToCreateFile,
} from './entries.js';

/** The first substitute keeps the letters of all scripts. The others are ASCII, and differ in their mark. */
const SUBSTITUTES_MAX = 4;
/** With the mark and an extension, this fits the 143 bytes of eCryptfs, which has the shortest names in common use. */
const STEM_BYTES_MAX = 112;
const MARK_DIGITS = 8;
const EXTENSION = /(?<=.)\.[\w-]{1,20}$/s;
/** What Windows forbids, and the bytes that are not UTF-8. */
const FORBIDDEN = /["*:<>?\\|\p{Cc}\p{Cs}]/gu;
const NOT_PLAIN = /[^\w.-]/gu;

type NameTest = (name: string) => boolean;

/** The names that a file system may accept and then store as others. Linux drops the last dots on FAT, for example. */
const ALTERABLE: readonly { readonly probe: string; readonly matches: NameTest }[] = [
  { probe: 'dot.', matches: (name) => name.endsWith('.') },
  { probe: 'space ', matches: (name) => name.endsWith(' ') },
  { probe: 'byte\xff', matches: (name) => !isUtf8(Buffer.from(name, 'latin1')) },
];

/** Creates an entry, and fails if the name exists. Returns the result of the native call. */
type Create = (entry: DescriptorEntry) => number;

/** An entry under the name that it really got, with the result of the call that created it. */
export interface CreatedEntry {
  readonly entry: DescriptorEntry;
  readonly result: number;
  /** Why the entry has another name than the wanted one. */
  readonly reason: string | undefined;
}

/** Returns undefined unless another name may help. */
function refusalOf(status: number): string | undefined {
  if (hasErrno(status, 'EEXIST')) return 'the file system takes its name for that of another entry';
  if (hasErrno(status, 'ENAMETOOLONG')) return 'its name is too long for the file system';
  // The FUSE driver of exFAT answers ENOENT.
  if (hasErrno(status, 'EINVAL', 'EILSEQ', 'ENOENT')) return 'the file system does not allow its name';
  return undefined;
}

/** Cuts between two characters. */
function shortened(text: string): string {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(STEM_BYTES_MAX));
  return text.slice(0, read);
}

/** The mark depends on the whole name, so a thousand names with one stem need no more attempts than two. */
function substitute(name: string, attempt: number): string {
  const extension = EXTENSION.exec(name)?.[0] ?? '';
  const stem = nameFromStored(name.slice(0, name.length - extension.length));
  const allowed = stem.replace(attempt === 0 ? FORBIDDEN : NOT_PLAIN, '_');
  // Windows reserves a name such as "aux" whatever follows its first dot.
  const unreserved = attempt === 0 ? allowed : allowed.replaceAll('.', '_');
  const digest = checksum(Buffer.from(`${attempt}/${name}`, 'latin1')).toString('hex');
  return `${storedName(shortened(unreserved))}~${digest.slice(0, MARK_DIGITS)}${extension}`;
}

/** Whether the file system accepts the name, and then lists another. The directory must be empty. */
async function alters(fd: number, probe: string): Promise<boolean> {
  const file = tryToCreateFile({ fd, name: probe });
  if (file < 0) return false;
  closeSync(file);
  let isListed = false;
  for await (const name of readDirectoryNames(fd)) isListed ||= name === probe;
  await removeTree(fd, probe);
  return !isListed;
}

export class Names {
  private constructor(private readonly altered: readonly NameTest[]) {}

  /** @param fd an empty directory of the file system */
  static async probe(fd: number): Promise<Names> {
    const altered: NameTest[] = [];
    for (const { probe, matches } of ALTERABLE) {
      if (await alters(fd, probe)) altered.push(matches);
    }
    return new Names(altered);
  }

  /** Creates an entry under the wanted name, or else under a substitute. @throws OperatingError */
  create(wanted: DescriptorEntry, create: Create): CreatedEntry {
    if (this.altered.some((matches) => matches(wanted.name))) {
      return createSubstitute(wanted, create, 'the file system would change its name');
    }
    const status = create(wanted);
    const reason = refusalOf(status);
    if (reason !== undefined) return createSubstitute(wanted, create, reason);
    return { entry: wanted, result: succeeded(status), reason };
  }

  /** Returns undefined if the file system cannot make this kind of entry. @throws OperatingError if it is full */
  createIfAble(wanted: DescriptorEntry, create: Create): CreatedEntry | undefined {
    try {
      return this.create(wanted, create);
    } catch (thrown) {
      if (lacksRoom(asOperatingError(thrown))) throw thrown;
      return undefined;
    }
  }
}

function createSubstitute({ fd, name }: DescriptorEntry, create: Create, reason: string): CreatedEntry {
  for (let attempt = 0; ; attempt++) {
    const entry = { fd, name: substitute(name, attempt) };
    const status = create(entry);
    const isFinal = refusalOf(status) === undefined || attempt + 1 === SUBSTITUTES_MAX;
    if (isFinal) return { entry, result: succeeded(status), reason };
  }
}
