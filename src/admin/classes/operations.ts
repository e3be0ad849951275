/** The operations on storage classes and groups of disks. */
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { flag, about, texts, type Infer, text, count, integer } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { parseCode } from '../../base/values/code.js';
import { COMPRESSION_LEVEL_MAX } from '../../base/values/compression.js';
import { movesToClass } from '../../engine/namespace/api/lifecycle.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import { classDescriptionSchema } from '../monitoring/api/class-report.js';
import { describeClass } from '../monitoring/status/class-status.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import { STANDARD_CLASS } from '../../engine/namespace/api/object-store.js';
import { queuedConversion } from '../../engine/namespace/transactions/class-watch.js';
import { checkDefinition, parseGroup } from '../../pool/members/class-disks.js';
import { indexSpread } from '../../pool/members/survival.js';
import type { Pool } from '../../pool/pool.js';
import { memberNamed, requireMembershipChanger } from '../api/members.js';
import { type Parsed, operation, nothing, never, scoped } from '../api/operation.js';
import { placeFields, findPlace } from '../api/paths.js';

/** The answer to a request that creates or changes a storage class. */
export const classChangeSchema = v.object({
  ...classDescriptionSchema.entries,
  created: flag,
  converting: about('Whether a conversion is under way or waiting.', flag),
  warnings: texts,
});
export type ClassChange = Infer<typeof classChangeSchema>;

/** The answer to a request that changes the group of disks. */
export const groupChangeSchema = v.object({ group: v.nullable(text), disks: v.array(count), converting: flag });
export type GroupChange = Infer<typeof groupChangeSchema>;

/** The storage class of a file or directory, and the state of its conversion. */
export const pathClassSchema = v.object({
  class: classDescriptionSchema,
  converting: about(
    'For a file: whether it awaits conversion. For a directory: whether anything in the pool does.',
    flag,
  ),
  is_directory: v.optional(flag),
  applying: about('Some change of class has not reached all of its files yet.', flag),
  visited: about('The inodes that changes of class have visited since the pool was opened.', count),
});
export type PathClass = Infer<typeof pathClassSchema>;

const defineFields = {
  name: text,
  code: about('K+M. An omitted field is unchanged, or has its default in a new class.', v.optional(text)),
  compression: about('The zstd level, or 0 for none.', v.optional(integer(0, COMPRESSION_LEVEL_MAX))),
  disks: about('A group of disks, or an empty text for all disks.', v.optional(text)),
};

const REFUSAL = 'storage classes cannot be changed';

/** Returns a name as S3 spells it. @throws OperatingError EINVAL */
function parseClassName(text: string): string {
  if (/^[A-Za-z][\w-]{0,31}$/.test(text)) return text.toUpperCase();
  throw new OperatingError('EINVAL', `"${text}" is not a valid name for a storage class`, {
    hint: 'Begin with a letter, and use at most 32 letters, digits, dashes and underscores, such as ARCHIVE.',
  });
}

function refuseIfRulesName({ namespace }: Pool, name: string): void {
  const bucket = namespace.objects.buckets.all().find(({ settings }) => movesToClass(settings, name));
  if (bucket !== undefined) {
    throw new OperatingError(
      'EBUSY',
      `the class ${name} is in use: a lifecycle rule of bucket "${bucket.name}" moves objects to it`,
      { hint: 'Change that rule with "ostraka lifecycle set", or remove it.' },
    );
  }
}

async function define(pool: Pool, request: Parsed<typeof defineFields>): Promise<ClassChange> {
  const members = requireMembershipChanger(pool, REFUSAL);
  const { classes } = pool.namespace;
  const name = parseClassName(request.name);
  const { row, created } = await members.exclusively(async () => {
    const old = classes.defined.all().find((each) => each.name === name);
    const { k, m } = request.code === undefined ? (old ?? classes.defined.get()) : parseCode(request.code);
    const group = request.disks === undefined ? (old?.group ?? '') : parseGroup(request.disks);
    const compressionLevel = request.compression ?? old?.compressionLevel ?? 0;
    const definition = { name, k, m, group, compressionLevel };
    checkDefinition(classes.defined, definition, members.membership.members);

    // The setting comes first, so that every blob after the new definition has it.
    const changesSetting =
      name === STANDARD_CLASS &&
      (request.compression ?? pool.settings.compressionLevel) !== pool.settings.compressionLevel;
    if (changesSetting) await pool.changeSettings({ compressionLevel });
    return { row: await members.defineClass(definition, changesSetting), created: old === undefined };
  });
  const indexSpare = indexSpread(members.membership).spare;
  const warnings: string[] = [];
  if (row.m === 0) warnings.push(`the class ${name} has no parity, so the loss of one disk loses its data.`);
  if (row.m > indexSpare) {
    const disks = plural(indexSpare, 'disk');
    warnings.push(`the index survives the loss of only ${disks}, and no class can survive more than the index.`);
  }
  return { ...describeClass(pool, row), created, converting: await startConversion(pool), warnings };
}

async function regroup(
  pool: Pool,
  request: { readonly group: string; readonly disks: readonly string[] },
): Promise<GroupChange> {
  const members = requireMembershipChanger(pool, REFUSAL);
  const group = parseGroup(request.group);
  const found = request.disks.map((name) => memberNamed(pool, name).number);
  const disks = [...new Set(found)];
  await members.regroup(disks, group);
  // Shards that had no disk in their group may have one now.
  pool.services?.roomMayExist();
  return { group: group || null, disks, converting: await startConversion(pool) };
}

/** Starts the job if there is work for it, unless the operator has paused it. Returns whether there is work. */
async function startConversion({ namespace, jobs }: Pool): Promise<boolean> {
  if (!(await namespace.classes.hasWork())) return false;
  if (jobs.status('convert').state !== 'paused') await jobs.start('convert');
  return true;
}

async function show(pool: Pool, ino: number): Promise<PathClass> {
  const { classes, metadataStore } = pool.namespace;
  const row = await metadataStore.inode(ino);
  if (row === undefined) {
    throw new OperatingError('ENOENT', 'the file does not exist any more, or is not stored in the pool');
  }
  const applying = await classes.hasWalks();
  return {
    class: describeClass(pool, classes.defined.get(inodeStorageClass(row))),
    converting: isDirectory(row.mode)
      ? await classes.hasWork()
      : (await queuedConversion(pool.index, ino)) !== undefined,
    is_directory: isDirectory(row.mode),
    applying,
    visited: classes.visited,
  };
}

function anyConverting<T extends { readonly converting: boolean }>(answers: readonly T[]): T {
  return { ...must(answers[0], 'a partition has answered'), converting: answers.some(({ converting }) => converting) };
}

export const classOperations = [
  operation({
    name: 'class-define',
    summary: 'Create or change a storage class',
    access: 'token',
    changes: true,
    request: { ...defineFields, ...scoped },
    answer: classChangeSchema,
    route: { definition: 'new', merge: anyConverting },
    audit: { fields: ['name', 'code', 'compression', 'disks'] },
    run: ({ pool }, request) => define(pool, request),
  }),
  operation({
    name: 'class-remove',
    summary: 'Remove a storage class that is not in use',
    access: 'token',
    changes: true,
    request: { name: text, ...scoped },
    answer: nothing,
    route: { definition: 'existing' },
    audit: { fields: ['name'] },
    async run({ pool }, { name }) {
      requireMembershipChanger(pool, REFUSAL);
      refuseIfRulesName(pool, parseClassName(name));
      await pool.services?.renewal.releaseNow();
      await pool.namespace.classes.remove(parseClassName(name));
      return {};
    },
  }),
  operation({
    name: 'class-set',
    summary: 'Give a file or a tree a storage class',
    route: 'each',
    access: 'token',
    changes: true,
    request: { ...placeFields, name: text },
    answer: pathClassSchema,
    audit: { fields: ['path', 'ino', 'name'] },
    async run({ pool }, request) {
      requireMembershipChanger(pool, REFUSAL);
      const { ino } = await findPlace(pool, request);
      await pool.namespace.classes.set(ino, parseClassName(request.name));
      await startConversion(pool);
      return show(pool, ino);
    },
  }),
  operation({
    name: 'class-show',
    summary: 'Show the storage class of a file or directory',
    route: 'each',
    access: 'console',
    changes: false,
    request: placeFields,
    answer: pathClassSchema,
    async run({ pool }, place) {
      const { ino } = await findPlace(pool, place);
      return show(pool, ino);
    },
  }),
  operation({
    name: 'class-search',
    summary: 'Begin a search of the pool for data that does not match its class',
    route: 'each',
    access: 'token',
    changes: true,
    request: {},
    answer: nothing,
    audit: { when: never },
    async run({ pool }) {
      requireMembershipChanger(pool, REFUSAL);
      const { classes } = pool.namespace;
      // A pool without classes has weaker blobs if it has borrowed them, or has gone back to an index from before a
      // conversion.
      const counted = classes.defined.areUsed ? undefined : await pool.contents.current({ waits: true });
      if (counted?.codes.some(({ m }) => m < classes.defined.get().m) === true) await classes.recordStandard();
      await classes.search();
      return {};
    },
  }),
  operation({
    name: 'class-group',
    summary: 'Put disks into a group, or with an empty name into none',
    access: 'token',
    changes: true,
    request: { group: text, disks: texts, ...scoped },
    answer: groupChangeSchema,
    // A store has the same number in every partition, but another address.
    route: { definition: 'new', others: ({ disks }) => ({ disks: disks.map(String) }), merge: anyConverting },
    audit: { fields: ['group', 'disks'], as: () => 'disk-group' },
    run: ({ pool }, request) => regroup(pool, request),
  }),
];
