/** Valibot schemas that several parsers of external data share. */
import * as v from 'valibot';
import { isUuid, type Uuid } from './ids.js';

/** An integer from `min` to `max`, inclusive. */
export const integer = (min: number, max = Number.MAX_SAFE_INTEGER): v.GenericSchema<unknown, number> =>
  v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max));

export const uuid: v.GenericSchema<unknown, Uuid> = v.custom<Uuid>(
  (value) => typeof value === 'string' && isUuid(value),
  'not a UUID of 32 hexadecimal digits',
);
