/**
 * Reads the zip archive that `mc admin cluster iam export` writes. An error names the place of a bad value, but never
 * the value.
 */
import type { Buffer } from 'node:buffer';
import { buffer } from 'node:stream/consumers';
import { crc32 } from 'node:zlib';
import * as v from 'valibot';
import yauzl from 'yauzl';
import type { Clock } from '../../base/async/clock.js';
import { text, type Infer } from '../../base/data/schemas.js';
import { refuse, crashOnBug, OperatingError } from '../../base/errors.js';
import { printable } from '../../base/printable.js';
import { measureJson } from '../../base/values/json-shape.js';

/** The files of an archive of MinIO's accounts, once they are unpacked. */
const IAM_FILES_BYTES_MAX = 32 * 1024 * 1024;
/** The items of all lists and objects in those files. A key has about 30, and parsing so many takes about 0.1 s. */
const IAM_ITEMS_MAX = 600_000;
/**
 * The deepest nesting in a JSON file of MinIO's accounts. A valid file has 8 levels. JSON.stringify exhausts the stack
 * at a few thousand.
 */
const IAM_NESTING_MAX = 32;
const FOLDER = 'iam-assets/';
const HINT = 'Give the file that "mc admin cluster iam export ALIAS" has written.';

/** `v.record` would drop an account with a name such as "constructor". */
const byName = <Item extends v.GenericSchema>(item: Item): v.GenericSchema<unknown, Map<string, v.InferOutput<Item>>> =>
  v.pipe(
    v.nullish(
      v.custom<object>((value) => typeof value === 'object' && !Array.isArray(value)),
      {},
    ),
    v.transform((all): Map<string, unknown> => new Map(Object.entries(all))),
    v.map(text, item),
  );

const mappings = byName(
  v.pipe(
    v.object({ policy: text }),
    v.transform(({ policy }) =>
      policy
        .split(',')
        .map((name) => name.trim())
        .filter(Boolean),
    ),
  ),
);

const serviceAccountSchema = v.object({
  parent: text,
  secretKey: text,
  status: text,
  groups: v.nullish(v.array(text), []),
  claims: v.nullish(v.record(text, v.unknown()), {}),
  sessionPolicy: v.nullish(v.looseObject({})),
  expiration: v.nullish(text),
});
/** One of MinIO's service accounts, which is an access key that belongs to the user `parent`. */
export type ServiceAccount = Infer<typeof serviceAccountSchema>;

const archiveSchema = v.object({
  'policies.json': byName(v.unknown()),
  'users.json': byName(v.object({ secretKey: text, status: text })),
  'groups.json': byName(v.object({ status: text, members: v.nullish(v.array(text), []) })),
  'svcaccts.json': byName(serviceAccountSchema),
  'user_mappings.json': mappings,
  'group_mappings.json': mappings,
  'stsuser_mappings.json': mappings,
});
export type MinioArchive = v.InferOutput<typeof archiveSchema>;

/** Returns an upper bound of the items in a JSON text. */
async function countItems(name: string, json: Buffer, clock: Clock): Promise<number> {
  const { items, quotedCommas, depth } = await measureJson(json, clock);
  if (depth > IAM_NESTING_MAX) refuse('EINVAL', `${name} in the archive is nested too deeply`, HINT);
  // A mapping is split at its commas.
  return items + quotedCommas;
}

/** Unpacks and validates an archive. @throws OperatingError EINVAL, EFBIG */
export async function readMinioArchive(bytes: Buffer, clock: Clock): Promise<MinioArchive> {
  const names = Object.keys(archiveSchema.entries);
  const paths = names.map((name) => FOLDER + name);
  const files = await unzip(bytes, paths, IAM_FILES_BYTES_MAX, HINT);
  const contents = new Map<string, unknown>();
  let items = 0;
  for (const name of names) {
    const file = files.get(FOLDER + name);
    // Without one of the others, a user could lack a Deny.
    if (file === undefined && name !== 'stsuser_mappings.json') {
      refuse('EINVAL', `the archive has no file ${FOLDER}${name}`, HINT);
    }
    if (file !== undefined) items += await countItems(name, file, clock);
    if (items > IAM_ITEMS_MAX) refuse('EFBIG', `the files in the archive have more than ${IAM_ITEMS_MAX} items`);
    const json = v.safeParse(v.pipe(text, v.parseJson()), file?.toString() ?? '{}');
    if (!json.success) refuse('EINVAL', `${name} in the archive is not valid JSON`, HINT);
    contents.set(name, json.output);
  }

  await clock.yield();
  const parsed = v.safeParse(archiveSchema, Object.fromEntries(contents));
  if (parsed.success) return parsed.output;
  const place = printable(v.getDotPath(parsed.issues[0]) ?? 'its top');
  return refuse('EINVAL', `the archive has an invalid value at ${place}`, HINT);
}

/**
 * Returns those of the named files that the archive has. The library stops at a file that is longer than its stated
 * size. Each file's CRC is verified, because a changed bit could turn a Deny into something else.
 * @throws OperatingError EFBIG; EINVAL, with the hint
 */
async function unzip(
  bytes: Buffer,
  names: readonly string[],
  bytesMax: number,
  hint: string,
): Promise<Map<string, Buffer>> {
  const damaged = (): never => refuse('EINVAL', 'the file is not a zip archive, or it is damaged', hint);
  const files = new Map<string, Buffer>();
  let totalBytes = 0;
  try {
    const zip = await yauzl.fromBufferPromise(bytes);
    for await (const entry of zip.eachEntry()) {
      if (!names.includes(entry.fileName)) continue;
      totalBytes += entry.uncompressedSize;
      if (totalBytes > bytesMax) refuse('EFBIG', `the files in the archive have more than ${bytesMax} bytes`);
      const content = await buffer(await zip.openReadStreamPromise(entry));
      if (crc32(content) !== entry.crc32) damaged();
      files.set(entry.fileName, content);
    }
  } catch (error) {
    if (error instanceof OperatingError) throw error;
    // The library reports some wrong offsets with a RangeError.
    if (!(error instanceof RangeError)) crashOnBug(error);
    damaged();
  }
  return files;
}
