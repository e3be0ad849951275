/** The fields that the requests about backups share. */
import * as v from 'valibot';
import { about, flag, integer, text } from '../../base/data/schemas.js';
import { type OperatingError, refuse } from '../../base/errors.js';
import { INCOMPLETE } from '../../copies/backup/common/results.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { credentialsSchema } from '../../copies/backup/common/definitions.js';
import { isValidDestination } from '../../copies/backup/destinations/open-destination.js';
import { repositoryKeySchema } from '../../copies/backup/repository/api.js';
import { INCLUDED_PATHS_MAX } from '../../engine/namespace/api/included-paths.js';
import type { OperationContext } from '../api/operation-context.js';
import { RATE_LIMIT_MIN } from '../limits.js';
import { type TransferPage, transferPageSchema } from './transfer-task.js';

/**
 * The address of a destination. The audit log records an address, so one that may contain a secret must not get that
 * far.
 */
export const address = about(
  '/DIR, ssh://HOST/POOL/DIR or s3://BUCKET/PREFIX?endpoint=URL',
  v.pipe(text, v.check(isValidDestination, 'the address is not valid')),
);
/**
 * The further scope that a token needs for a request that names a directory or a key file of the server. The daemon
 * reads and writes a directory with its own rights, so every operation that takes an `address` needs this. So does one
 * that takes a `keyFile`.
 */
export const directoryScope = {
  name: 'backup-directory',
  when: (request: { readonly address?: unknown; readonly keyFile?: unknown }): boolean =>
    request.keyFile !== undefined || (typeof request.address === 'string' && isDirectoryAddress(request.address)),
};
export const credentials = about(
  "The keys for a store. Without them, the daemon uses AWS's credentials file.",
  v.optional(credentialsSchema),
);
export const key = about(
  'What opens a repository. The command derives it from the header and the key of the backup.',
  v.optional(repositoryKeySchema),
);
export const keyFile = about(
  "The file on the pool's machine that holds the key. Only `doctor` reads it.",
  v.optional(v.pipe(text, v.regex(/^\/[^\0]{1,4095}$/))),
);
export const limit = about('In bytes for each second.', v.optional(integer(RATE_LIMIT_MIN)));
export const path = about('A path from the root of the pool.', v.pipe(text, v.maxLength(4096)));
export const paths = about(
  'Several paths, in place of `path`.',
  v.optional(v.pipe(v.array(path), v.nonEmpty(), v.maxLength(INCLUDED_PATHS_MAX))),
);
/** A flag that is false by default. */
export const off = v.optional(flag, false);

/** The shared part of the declarations of operations that start a transfer, whose progress `backup-more` fetches. */
export const transfer = {
  answer: transferPageSchema,
  steps: {
    verb: 'backup-more',
    next: ({ done }: TransferPage) => (done ? undefined : {}),
    join: (_: TransferPage, page: TransferPage) => page,
    afterError: ({ code }: OperatingError) => (code === INCOMPLETE ? { incomplete: true } : undefined),
  },
};

/** Splits a path from the root of the pool into its names. @throws OperatingError EINVAL */
export function splitBackupPath(given: string): string[] {
  // An unset variable must not stand for the whole pool.
  if (given === '') refuse('EINVAL', 'the path is empty', 'Write / for the entire pool.');
  const names = given.split('/').filter((name) => name !== '' && name !== '.');
  return names.includes('..') ? refuse('EINVAL', `${given} contains ".."`, 'Give the path from the top.') : names;
}

/** Returns the names of each path that a request gives in `path` or `paths`. @throws OperatingError EINVAL */
export function parseBackupPaths(request: {
  readonly path: string;
  readonly paths?: readonly string[] | undefined;
}): string[][] {
  if (request.paths !== undefined && request.path !== '/') refuse('EINVAL', 'the request has both "path" and "paths"');
  return (request.paths ?? [request.path]).map(splitBackupPath);
}

/** Throws EROFS if the pool is read-only. */
export function needWritable({ pool }: OperationContext): void {
  if (pool.readOnlyReason !== undefined) refuse('EROFS', `the pool is read-only: ${pool.readOnlyReason}`);
}
