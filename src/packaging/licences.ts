/** Collects the licence notices of the software that others wrote. Each notice is a text with a heading. */
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { BUNDLE_FOLDER } from '../base/entry-points.js';
import { OperatingError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';

/** The notices of the npm packages in the bundles and in the console. */
export const BUNDLE_NOTICES: string = join(BUNDLE_FOLDER, 'licences.txt');

/** The fields of an npm package's package.json that a notice needs. */
export interface PackageManifest {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
}

export async function readPackageManifest(folder: string): Promise<PackageManifest> {
  return JSON.parse(await readFile(join(folder, 'package.json'), 'utf8')) as PackageManifest;
}

function notice(subject: string, text: string): string {
  return `\n${subject}\n${'='.repeat(subject.length)}\n\n${text.trim()}\n`;
}

/**
 * Returns a notice with the text of a file.
 * @throws OperatingError ENOENT if it does not exist
 */
export async function readLicenceNotice(subject: string, path: string): Promise<string> {
  if (!existsSync(path)) {
    throw new OperatingError('ENOENT', `the licence of ${subject} was not found`, {
      hint: `It belongs in ${path}.`,
    });
  }
  return notice(subject, await readFile(path, 'utf8'));
}

/** Returns the notice of Node. Without the file of its licence, the notice says where the terms are published. */
export async function nodeNotice(version: string, licence: string | undefined): Promise<string> {
  const address = `https://github.com/nodejs/node/blob/v${version}/LICENSE`;
  const reference = `Copyright Node.js contributors. Its terms, and those of its parts, are at\n${address}`;
  return notice(`Node.js ${version}`, licence === undefined ? reference : await readFile(licence, 'utf8'));
}

/** Returns the licence notice of the npm package in a folder. */
export async function npmNotice(folder: string): Promise<string> {
  const { name, version, license = 'not stated' } = await readPackageManifest(folder);
  const files = await readdir(folder);
  const file = files.find((each) => /^licen[cs]e/i.test(each));
  const text = file === undefined ? `Licence: ${license}` : await readFile(join(folder, file), 'utf8');
  // A package that has compiled the code of others into itself lists their terms in a second file.
  const thirdPartyFile = files.find((each) => /^third.party.notices/i.test(each));
  const thirdPartyText = thirdPartyFile === undefined ? '' : await readFile(join(folder, thirdPartyFile), 'utf8');
  return notice(`${name} ${version}`, `${text}\n${thirdPartyText}`);
}

/**
 * Returns the licence notices of what is compiled into the SQLite module. The npm package of SQLite3 Multiple Ciphers
 * states its copyrights and licences only in comments.
 */
export async function sqliteNotices(): Promise<string> {
  const path = join(packageRoot, 'node_modules/better-sqlite3-multiple-ciphers/deps/sqlite3/sqlite3.c');
  const source = await readFile(path, 'latin1');
  const comments = source.replaceAll('\r', '').match(/^\/\*(?:(?!\*\/)[^])*\*\//gm) ?? [];
  const terms = comments.filter((comment) =>
    /Permission is hereby granted|Redistributions in binary form/.test(comment),
  );
  const ciphers = [
    'Copyright Ulrich Telle and Frank Denis, under the MIT licence. Parts have the following terms.',
    ...new Set(terms),
  ];
  return (
    notice('SQLite, which is compiled into better-sqlite3', 'SQLite is in the public domain.') +
    notice('SQLite3 Multiple Ciphers, which encrypts the index', ciphers.join('\n\n')) +
    (await npmNotice(join(packageRoot, 'node_modules/node-addon-api')))
  );
}
