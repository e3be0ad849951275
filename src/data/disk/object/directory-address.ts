/** The address of a backup in a directory. Its normal form is an absolute path. */
import { join, resolve } from 'node:path';
import { unescape } from 'node:querystring';
import { refuse } from '../../../base/errors.js';

/** The address must fit into the row of its backup. */
const PATH_CHARACTERS_MAX = 1024;

/** Whether the address is an absolute path or a file: URL. */
export const isDirectoryAddress = (address: string): boolean => /^(\/|file:)/i.test(address);

/**
 * Returns true if the text is clearly a relative path, such as `./nas` or `backups/nas`. A single word may be the name
 * of a backup, and HOST:/DIR or a URL with a slip in it must not become a local directory.
 */
export const isRelativePath = (text: string): boolean => /^(\.\.?(\/|$)|[^:/]+\/(?!.*:\/\/))/s.test(text);

/** Whether an absolute path is the directory, or lies below it. */
export const isInsideDirectory = (path: string, directory: string): boolean =>
  join(path, '/').startsWith(join(directory, '/'));

/**
 * Converts a path or a file: URL to an absolute path.
 * @throws OperatingError EINVAL
 */
export function normaliseDirectory(text: string): string {
  const inUrl = /^file:(?:\/\/(?:localhost)?|(?!\/\/))(\/.*)$/is.exec(text)?.[1];
  if (inUrl === undefined && /^file:/i.test(text)) {
    refuse(
      'EINVAL',
      'a file: address needs an absolute path on this machine',
      'Write file:///mnt/usb/nas, or only the path.',
    );
  }
  const path = resolve(inUrl === undefined ? text : unescape(inUrl));
  if (/\p{Cc}/u.test(path) || path.length > PATH_CHARACTERS_MAX) {
    refuse('EINVAL', `the path of a backup has at most ${PATH_CHARACTERS_MAX} characters, and no control characters`);
  }
  return path;
}
