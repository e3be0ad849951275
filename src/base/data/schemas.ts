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

/** `T`, read-only at every depth. */
export type Frozen<T> = T extends string | Uint8Array
  ? T
  : T extends object
    ? { readonly [Key in keyof T]: Frozen<T[Key]> }
    : T;

/** The values that a schema describes, read-only at every depth. */
export type Infer<Schema extends v.GenericSchema> = Frozen<v.InferOutput<Schema>>;
