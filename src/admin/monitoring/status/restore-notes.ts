/** Says what restores have left for the operator to decide. */
import { plural } from '../../../base/plural.js';
import { isLifecycleHeld } from '../../../engine/namespace/api/lifecycle.js';
import type { Pool } from '../../../pool/pool.js';

export function restoreNotes({ namespace }: Pool): string[] {
  const held = namespace.objects.buckets.all().filter(({ settings }) => isLifecycleHeld(settings)).length;
  const interrupted = namespace.metadataStore.mirrors.interrupted.size;
  const notes: string[] = [];
  if (held > 0) {
    notes.push(
      `The lifecycle rules of ${plural(held, 'bucket')} are held. Review them with "ostraka lifecycle list", and then run "ostraka lifecycle confirm".`,
    );
  }
  if (interrupted > 0) {
    notes.push(
      `${plural(interrupted, 'restore was', 'restores were')} interrupted; see "ostraka backup list". Repeat it, or free its space with "ostraka receive POOL --into DIR --abort".`,
    );
  }
  return notes;
}
