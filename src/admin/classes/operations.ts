/** Handles the requests of `ostraka class` and `ostraka disk group`. */
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { parseCode } from '../../base/values/code.js';
import { movesToClass } from '../../frontend/s3/api/lifecycle.js';
import { classOf } from '../../index/schema/class-rows.js';
import { isDirectory } from '../../namespace/api/modes.js';
import { STANDARD_CLASS } from '../../namespace/api/object-store.js';
import { queuedConversion } from '../../namespace/transactions/class-watch.js';
import type { ClassChange, ClassRequest, GroupChange, PathClass } from '../../monitoring/api/class-report.js';
import { checkDefinition, parseGroup } from '../../pool/members/class-disks.js';
import { findMember, type MembershipChanger } from '../../pool/members/membership-changer.js';
import type { Pool } from '../../pool/pool.js';
import { describeClass, indexSurvives } from '../../monitoring/status/class-status.js';

/** Returns a name as S3 spells it. @throws OperatingError EINVAL */
function parseClassName(text: string): string {
  if (/^[A-Za-z][\w-]{0,31}$/.test(text)) return text.toUpperCase();
  throw new OperatingError('EINVAL', `"${text}" is not a valid name for a storage class`, {
    hint: 'Begin with a letter, and use at most 32 letters, digits, dashes and underscores, such as ARCHIVE.',
  });
}

function refuseIfRulesName({ namespace }: Pool, name: string): void {
  const bucket = namespace.objects.buckets.all().find(({ settings }) => movesToClass(settings, name));
  if (bucket !== undefined)
    throw new OperatingError('EBUSY', `the class ${name} is in use: a lifecycle rule of bucket "${bucket.name}" moves objects to it`, {
      hint: 'Change that rule with "ostraka lifecycle set", or remove it.',
    });
}

export async function handleClassRequest(pool: Pool, request: ClassRequest): Promise<unknown> {
  const { members, namespace } = pool;
  if (request.verb === 'class-show') return show(pool, request.ino);
  if (members === undefined)
    throw new OperatingError('EROFS', 'storage classes cannot be changed while the pool is read-only', {
      hint: pool.readOnlyReason ?? 'It was mounted read-only.',
    });
  switch (request.verb) {
    case 'class-define':
      return define(pool, members, request);
    case 'class-remove':
      refuseIfRulesName(pool, parseClassName(request.name));
      await pool.services?.renewal.releaseNow();
      await namespace.classes.remove(parseClassName(request.name));
      return {};
    case 'class-set':
      await namespace.classes.set(request.ino, parseClassName(request.name));
      await startConversion(pool);
      return show(pool, request.ino);
    case 'class-search':
      await namespace.classes.search();
      return {};
    case 'class-group':
      return regroup(pool, members, request);
  }
}

async function define(
  pool: Pool,
  members: MembershipChanger,
  request: Extract<ClassRequest, { verb: 'class-define' }>,
): Promise<ClassChange> {
  const { classes } = pool.namespace;
  const name = parseClassName(request.name);
  const { row, created } = await members.exclusively(async () => {
    const old = classes.defined.all().find((each) => each.name === name);
    const { k, m } = request.code === undefined ? (old ?? classes.defined.get()) : parseCode(request.code);
    const group = request.disks === undefined ? (old?.group ?? '') : parseGroup(request.disks);
    const { compression: compressionLevel = old?.compressionLevel ?? 0 } = request;
    const definition = { name, k, m, group, compressionLevel };
    checkDefinition(classes.defined, definition, members.membership.members);
    // The setting comes first, so that every blob after the new definition has it.
    const changesSetting =
      name === STANDARD_CLASS && (request.compression ?? pool.settings.compressionLevel) !== pool.settings.compressionLevel;
    if (changesSetting) await pool.changeSettings({ compressionLevel });
    return { row: await classes.define(definition, changesSetting), created: old === undefined };
  });
  const index = indexSurvives(members.membership);
  const warnings = [
    ...(row.m === 0 ? [`the class ${name} has no parity, so the loss of one disk loses its data.`] : []),
    ...(row.m > index
      ? [`the index survives the loss of only ${plural(index, 'disk')}, and no class can survive more than the index.`]
      : []),
  ];
  return { ...describeClass(pool, row), created, converting: await startConversion(pool), warnings };
}

async function regroup(
  pool: Pool,
  members: MembershipChanger,
  request: Extract<ClassRequest, { verb: 'class-group' }>,
): Promise<GroupChange> {
  const { diskSet } = pool;
  const group = parseGroup(request.group);
  const found = request.disks.map((text) => findMember(diskSet.membership, text, (number) => diskSet.disk(number)?.directory).number);
  const disks = [...new Set(found)];
  await members.regroup(disks, group);
  // Shards that had no disk in their group may have one now.
  pool.services?.disksRegrouped();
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
  if (row === undefined) throw new OperatingError('ENOENT', 'the file does not exist any more, or is not stored in the pool');
  const applying = await classes.hasWalks();
  return {
    class: describeClass(pool, classes.defined.get(classOf(row))),
    converting: isDirectory(row.mode) ? await classes.hasWork() : (await queuedConversion(pool.index, ino)) !== undefined,
    applying,
    visited: classes.visited,
  };
}
