/** Says what a backup of some directories leaves out, although their names suggest that it is copied. */
import { NAME_BYTES_MAX } from '../../../base/limits.js';
import { shellWordForMessage, storedName } from '../../../base/printable.js';
import { listPathDirectories } from '../../../engine/history/mirrors/tree-settings.js';
import { chosenPaths, type PathChoice } from '../../../engine/namespace/api/included-paths.js';
import { shown, type BackupContext, stored } from '../common/backup-context.js';

const withEscapes = (path: string): string =>
  storedName(path).replace(/[\x80-\xff]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16)}`);

/** Returns a warning for each path that also exists in another Unicode normal form, which is not copied. */
export async function spellingWarnings({ pool }: BackupContext, choice: PathChoice): Promise<string[]> {
  const paths = chosenPaths(choice);
  const texts = paths.map(shown);
  const warnings: string[] = [];
  for (const path of paths) {
    for (const form of ['NFC', 'NFD']) {
      const twin = path.map((name) => name.normalize(form));
      const isTooLong = stored(twin).some((name) => name.length > NAME_BYTES_MAX);
      if (isTooLong || texts.includes(shown(twin))) continue;
      const found = await listPathDirectories(pool.namespace.metadataStore, stored(twin));
      if (found.length <= twin.length) continue;
      const option = `--path ${shellWordForMessage(withEscapes(shown(twin)))}`;
      warnings.push(`${shown(path)} exists in a second Unicode spelling, which is not copied. For that, add ${option}`);
    }
  }
  return warnings;
}

export async function pathWarnings(backupContext: BackupContext, choice: PathChoice): Promise<string[]> {
  const { metadataStore } = backupContext.pool.namespace;
  const warnings = new Set(await spellingWarnings(backupContext, choice));
  for (const path of chosenPaths(choice)) {
    const directories = await listPathDirectories(metadataStore, stored(path));
    const [bucket] = directories.slice(0, -1).flatMap(({ ino }) => metadataStore.buckets.get(ino) ?? []);
    if (bucket === undefined) continue;
    warnings.add(
      `the backup holds only a part of the bucket "${bucket.name}", without its settings and older versions. ` +
        'After a restore, "ostraka bucket create --path" publishes the files again.',
    );
  }
  return [...warnings];
}
