/** Says what a backup of some directories leaves out, although their names suggest that it is copied. */
import { shellWord, storedName } from '../../base/printable.js';
import { shown, stored } from '../../copies/backup/site.js';
import { directoriesOn } from '../../engine/history/mirrors/tree-settings.js';
import { chosenPaths, type PathChoice } from '../../engine/namespace/api/included-paths.js';
import type { Pool } from '../../pool/pool.js';

const withEscapes = (path: string): string =>
  storedName(path).replace(/[\x80-\xff]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16)}`);

export async function pathWarnings({ namespace: { metadataStore } }: Pool, choice: PathChoice): Promise<string[]> {
  const paths = chosenPaths(choice);
  const texts = paths.map(shown);
  const warnings = new Set<string>();
  for (const path of paths) {
    const directories = await directoriesOn(metadataStore, stored(path));
    const [bucket] = directories.slice(0, -1).flatMap(({ ino }) => metadataStore.buckets.get(ino) ?? []);
    if (bucket !== undefined) {
      warnings.add(
        `the backup holds only a part of the bucket "${bucket.name}", without its settings and older versions. ` +
          'After a restore, "ostraka bucket create --path" publishes the files again.',
      );
    }

    for (const form of ['NFC', 'NFD']) {
      const twin = path.map((name) => name.normalize(form));
      const found = await directoriesOn(metadataStore, stored(twin));
      if (texts.includes(shown(twin)) || found.length <= twin.length) continue;
      const option = `--path ${shellWord(withEscapes(shown(twin)))}`;
      warnings.add(`${shown(path)} exists in a second Unicode spelling, which is not copied. For that, add ${option}`);
    }
  }
  return [...warnings];
}
