/**
 * The entries into which a file and a pool are divided, and the request and the results of `apply-config`. A subject is
 * a user, a bucket or the like, and an entry is one of its values. The pool's record says what files have applied.
 */
import * as v from 'valibot';
import { about, count, flag, integer, text, type Infer } from '../../base/data/schemas.js';
import { crashOnBug } from '../../base/errors.js';
import { FILE_ENTRIES_MAX } from '../limits.js';

/** The kinds of subjects, in the order in which they are set up. */
export const SUBJECT_KINDS = ['policy', 'group', 'user', 'bucket', 'key', 'setting', 'snapshots'] as const;
export type SubjectKind = (typeof SUBJECT_KINDS)[number];

/** The field that says whether its subject exists. */
export const EXISTS = 'exists';

const idPart = v.pipe(text, v.maxLength(256), v.regex(/^[^/]*$/));
const subjectFields = { kind: v.picklist(SUBJECT_KINDS), name: idPart };

/** Something that a file configures: a policy, group, user, bucket, key, setting or the snapshot schedule. */
export interface Subject {
  readonly kind: SubjectKind;
  readonly name: string;
}

/** Identifies an entry, which is one value of a subject. */
export interface ConfigEntryName extends Subject {
  readonly field: string;
  /** The policy, group or rule that the field is about. For a setting or a schedule it is the partition, if any. */
  readonly item?: string | undefined;
}

const fileEntrySchema = v.object({
  ...subjectFields,
  field: idPart,
  item: v.optional(v.pipe(text, v.maxLength(256))),
  line: count,
  value: v.unknown(),
});
/** An entry as a file states it, with its value and its line. */
export type ConfigEntry = Infer<typeof fileEntrySchema>;

/** A file as the command sends it to the daemon. */
export const fileContentsSchema = v.object({
  /** The name that the file gives itself, or an empty text. */
  name: text,
  entries: v.pipe(v.array(fileEntrySchema), v.maxLength(FILE_ENTRIES_MAX)),
});
export type FileContents = Infer<typeof fileContentsSchema>;

/** The request fields that say how a file is applied. */
export const applyModeFields = {
  prune: about('Removes the entries that the file no longer has.', v.optional(flag, false)),
  dryRun: v.optional(flag, false),
  atStart: about('A server is starting, so no restriction that a command has made is undone.', v.optional(flag, false)),
  partition: about(
    'In a cluster: the partition whose settings and schedule are meant, or `all`. The default is 0.',
    v.optional(v.union([v.literal('all'), integer(0)])),
  ),
};
export type ApplyMode = Infer<v.ObjectSchema<typeof applyModeFields, undefined>>;

/** What a run reports about one entry, such as a change, a failure or a left-over. */
export const findingSchema = v.object({
  outcome: about(
    '`changed`: the action was done, or would be. `skipped`: it was left out on purpose. `failed`: the pool has ' +
      'refused it. `left-over`: pruning would do it. `kept`: pruning does not, and the file no longer manages the ' +
      'entry. `warning`: only `reason` matters.',
    v.picklist(['changed', 'skipped', 'failed', 'left-over', 'kept', 'warning']),
  ),
  state: v.optional(v.picklist(['created', 'changed', 'drifted', 'left-over'])),
  line: about('The line of the file. A left-over has none.', v.optional(count)),
  subject: text,
  action: text,
  reason: about('Whole sentences. For a left-over, they say what it still does.', v.optional(text)),
  code: about('The error code of a failure.', v.optional(text)),
});
export type ApplyFinding = Infer<typeof findingSchema>;

/** The counts of a run so far. */
export const applyProgressSchema = v.object({
  total: about('The entries of the file, and the left-overs.', count),
  examined: count,
  unchanged: count,
  unapplied: about('The subjects of which the file asks something that the pool has not got.', count),
  stops_server: about('A server must not serve the pool with this result.', flag),
});
export type ApplyProgress = v.InferOutput<typeof applyProgressSchema>;

export const subjectId = ({ kind, name }: Subject): string => `${kind}/${name}`;

/** Returns the id under which the pool records an entry. Only the item may contain a slash. */
export function entryId(entry: ConfigEntryName): string {
  const id = `${subjectId(entry)}/${entry.field}`;
  return entry.item === undefined ? id : `${id}/${entry.item}`;
}

/** Reverses `entryId`. Returns undefined for a kind that only a later release knows. */
export function parseEntryId(id: string): ConfigEntryName | undefined {
  const [first, name = '', field = '', ...rest] = id.split('/');
  const kind = SUBJECT_KINDS.find((each) => each === first);
  return kind && { kind, name, field, item: rest.length === 0 ? undefined : rest.join('/') };
}

/** Returns the name of another entry of the same subject. */
export function sibling({ kind, name }: Subject, field: string, item?: string): ConfigEntryName {
  return { kind, name, field, item };
}

/** Returns the item of the entries for the settings and the schedule of a partition. */
export const partitionItem = (partition: ApplyMode['partition']): string | undefined =>
  partition === undefined || partition === 'all' || partition === 0 ? undefined : String(partition);

/**
 * Returns true for an entry that stays when its subject is deleted. The quota of a user stays when the user is deleted,
 * because its files do.
 */
export const outlivesSubject = ({ kind, field }: ConfigEntryName): boolean =>
  kind === 'user' && field.startsWith('quota');

export function describeSubject({ kind, name }: Subject): string {
  return kind === 'snapshots' ? kind : `${kind} "${name}"`;
}

function sortFields(_: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns the JSON of a value, with the fields of each object in order. */
export const canonicalJson = (value: unknown): string => JSON.stringify(value ?? null, sortFields);

/** Returns what a JSON text says, whatever its layout and the order of its fields. A damaged text stands for itself. */
export function parseDocument(json: string | null): unknown {
  try {
    return JSON.parse(json ?? 'null', sortFields);
  } catch (error) {
    crashOnBug(error);
    return json;
  }
}
