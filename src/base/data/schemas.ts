/** Valibot schemas that several parsers of external data share, and the configuration of all of them. */
import * as v from 'valibot';
import { isUuid, type Uuid } from './ids.js';

// No parser reports more than its first issue, and an issue for each item of a long list would fill the heap.
v.setGlobalConfig({ abortEarly: true });

/** An integer from `min` to `max`, inclusive. */
export const integer = (min: number, max = Number.MAX_SAFE_INTEGER): v.GenericSchema<number> =>
  v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max));

export const uuid: v.GenericSchema<unknown, Uuid> = v.custom<Uuid>(
  (value) => typeof value === 'string' && isUuid(value),
  'not a UUID of 32 hexadecimal digits',
);

/** The parts of the schemas of requests and answers. A `count` is a whole number, and a `decimal` need not be one. */
export const text = v.string();
export const flag = v.boolean();
export const decimal = v.number();
export const count = v.pipe(v.number(), v.integer());
export const texts = v.array(text);

/** Gives a schema the description that the OpenAPI document shows. */
export function about<Schema extends v.GenericSchema>(description: string, schema: Schema): Schema {
  return v.pipe(schema, v.description(description)) as unknown as Schema;
}

const TYPE_NAMES: Readonly<Partial<Record<string, string>>> = {
  string: 'a text',
  number: 'a number',
  boolean: 'true or false',
  array: 'a list',
  object: 'an object',
  strict_object: 'an object',
};

/** Says what is wrong with a value, without the terms of the validator. */
export function describeIssue({ type, expected, input, message, requirement }: v.BaseIssue<unknown>): string {
  if (expected === 'never') return 'there is no such field';
  if (input === undefined) return 'the field is missing';
  // The schema has given a message of its own.
  if (!/^Invalid \w+: /.test(message)) return message;
  const limit = typeof requirement === 'number' ? requirement : undefined;
  if (type === 'min_value') return `it must be at least ${limit}`;
  if (type === 'max_value') return `it must be at most ${limit}`;
  if (type === 'min_length') return `its length must be at least ${limit}`;
  if (type === 'max_length') return `its length must be at most ${limit}`;
  if (type === 'non_empty') return 'it must not be empty';
  if (type === 'integer') return 'it must be a whole number';
  if (type === 'picklist') return `it must be one of ${expected?.replace(/^\(|\)$/g, '').replaceAll(' | ', ', ')}`;
  return type in TYPE_NAMES ? `it must be ${TYPE_NAMES[type]}` : 'it does not have the required form';
}

/** `T`, read-only at every depth. */
export type Frozen<T> = T extends string | Uint8Array
  ? T
  : T extends object
    ? { readonly [Key in keyof T]: Frozen<T[Key]> }
    : T;

/** The values that a schema describes, read-only at every depth. */
export type Infer<Schema extends v.GenericSchema> = Frozen<v.InferOutput<Schema>>;
