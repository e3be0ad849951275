/** The ranges of keys that a partition owns, as a backup records them. */
import * as v from 'valibot';
import { type Infer, text } from '../../../base/data/schemas.js';

export const spansSchema = v.array(v.object({ start: text, end: text }));

/** The keys that a partition owns of each bucket of which it does not own all. */
export const ownedSchema = v.array(v.object({ name: text, spans: spansSchema }));
export type OwnedRanges = Infer<typeof ownedSchema>;
