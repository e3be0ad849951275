/** What the planner needs to know about each field of a subject. The files `*-fields.ts` define the fields. */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import { formatBytes } from '../../base/values/size.js';
import { parseDocument, type ApplyMode, type ConfigEntryName, type Subject } from './entries.js';
import type { PoolState } from './pool-state.js';
import type { ApplyRequest } from './requests.js';

/** What a field may ask about the pool, the file and the record while its change is planned. */
export interface PlanView {
  /** The state of the pool after the changes so far. */
  readonly pool: PoolState;
  readonly mode: ApplyMode;
  /** Returns the value that the file or pruning gives an entry, or undefined if neither does. */
  wanted(entry: ConfigEntryName): unknown;
  /** Returns true if a file has applied the entry at some time. */
  wasApplied(entry: ConfigEntryName): boolean;
}

/** The step that gives an entry another value. */
export interface EntryChange {
  /** Words such as "attach the policy". They contain no secret. */
  readonly action: string;
  readonly requests: readonly ApplyRequest[];
  /** The change may give somebody access, remove a protection, or let the pool delete data. */
  readonly grants?: boolean;
  /** The change may take access away, or keep the pool from deleting data. */
  readonly restricts?: boolean;
  /** The other subjects that must exist. */
  readonly needs?: readonly Subject[];
  /** Why the pool would refuse the requests. */
  readonly refusal?: string | false | undefined;
  readonly warning?: string | false;
  /** The other entries to which the requests give their wanted values. */
  readonly covers?: readonly ConfigEntryName[];
  /** The values that other entries get as a consequence. */
  readonly implies?: readonly (readonly [ConfigEntryName, unknown])[];
}

/** Defines one field of a subject: its values, and the requests that change it. */
export interface EntryField<Value = unknown> {
  /** The values that a file can give. The pool's value may also be MIXED. */
  readonly schema: v.GenericSchema<unknown, Value>;
  /** Returns the value of an entry that nothing has set. Pruning restores it. */
  initial(entry: ConfigEntryName, pool: PoolState): Value;
  /** Returns the part of a value that counts in a comparison. The default is all of it. */
  meaning?(value: Value): unknown;
  /** Returns the place of the change among those of its subject. The default is 0, and lower ones come first. */
  rank?(entry: ConfigEntryName, wanted: Value, view: PlanView): number;
  change(entry: ConfigEntryName, wanted: Value, view: PlanView): EntryChange;
  /** Returns sentences about what a left-over still does, if that matters. */
  effect?(entry: ConfigEntryName, view: PlanView): string | undefined;
  /** Returns why pruning leaves an entry as it is, if it does. */
  keeps?(entry: ConfigEntryName, view: PlanView): string | false;
}

/** Checks the parts of a field against its schema. The planner passes them only what the schema has accepted. */
export const defineField = <Value>(field: EntryField<Value>): EntryField => field;

/** The shared part of the fields that are true or false, and false in a new pool. */
export const switchField = { schema: v.boolean(), initial: () => false } as const;

/** Returns true if a change takes access away and grants nothing. */
export const onlyRestricts = ({ grants, restricts }: EntryChange): boolean => restricts === true && grants !== true;

export const quoteNames = (names: readonly string[]): string => names.map((name) => `"${name}"`).join(', ');

const statementSchema = v.object({ Effect: v.string() });
const policySchema = v.object({ Statement: v.union([statementSchema, v.array(statementSchema)]) });

/** Returns the effects of a policy's statements, or none if it cannot be read. */
function effectsOf(document: string): string[] {
  const { success, output } = v.safeParse(policySchema, parseDocument(document));
  return success ? [output.Statement].flat().map(({ Effect }) => Effect) : [];
}

/** Returns true if a policy has a statement that denies something. */
export function hasDeny(document: unknown): boolean {
  return typeof document === 'string' && effectsOf(document).includes('Deny');
}

/** Returns true if a policy may have a statement that allows something. One that cannot be read may. */
export function hasAllow(document: unknown): boolean {
  if (typeof document !== 'string') return document !== null;
  return !hasDeny(document) || effectsOf(document).includes('Allow');
}

/** Returns the field for one limit of the quota of a user or a bucket. */
export function quotaField(unit: 'bytes' | 'inodes'): EntryField {
  const format = unit === 'bytes' ? formatBytes : String;
  return defineField({
    schema: v.nullable(integer(0)),
    initial: () => null,
    rank: () => 8,
    change: ({ kind, name, field }, limit, { pool }) => ({
      action: limit === null ? `remove the limit on ${unit}` : `limit the ${unit} to ${format(limit)}`,
      grants: (limit ?? Infinity) > Number(pool.values.get({ kind, name, field }) ?? Infinity),
      requests: [
        kind === 'user'
          ? { verb: 'quota-owner-set', user: name, [unit]: limit }
          : { verb: 'quota-set', bucket: name, [unit]: limit },
      ],
    }),
  });
}
