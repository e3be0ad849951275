/** A file whose parity disagrees with its data gives EIO, and can be copied from a mount with `-o salvage`. */
import { readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import { nativeEnvironment } from '../../../src/pool/environment.js';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { openPool } from '../../../src/pool/open-pool.js';
import { recordVerdict } from '../../../src/engine/durability/survey/parity.js';
import { decodeLocationRow } from '../../../src/metadata/index/schema/blob-rows.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { decodeLocation } from '../../../src/data/storage/format/location-codec.js';
import { TestPool } from '../../support/pool.js';
import { dropDigests } from '../../support/records.js';

const quiet = (): void => undefined;

/** Records every blob as a scrub does that cannot identify the wrong shards. */
async function markInconsistent({ env, name }: TestPool): Promise<void> {
  const folders = resolveUserFolders(env, 0);
  const definition = await readDefinition(folders, name);
  const environment = nativeEnvironment(folders, definition, quiet);
  const pool = await openPool({
    environment,
    definition,
    readOnly: true,
    log: quiet,
    progress: quiet,
    onInvalidate: quiet,
  });
  try {
    await dropDigests(pool.index, pool.namespace.metadataStore.locations);
    await pool.index.transact(async (tx) => {
      for (const { value } of await tx.scan(tableRange(TABLES.blob, 100))) {
        await recordVerdict(tx, {
          location: decodeLocation(decodeLocationRow(value)),
          verdict: { kind: 'inconsistent', complete: true },
        });
      }
    });
  } finally {
    await pool.close();
  }
}

t.test(
  'it is read only when the operator asks for it',
  { skip: process.geteuid?.() !== 0 && 'needs root' },
  async (t) => {
    const pool = await TestPool.create(t, { disks: 3 });
    const content = Buffer.alloc(500_000, 'content');
    await pool.mount();
    await writeFile(pool.at('file'), content);
    await pool.unmount();
    await markInconsistent(pool);
    await pool.mount();
    await t.rejects(readFile(pool.at('file')), { code: 'EIO' });
    await pool.unmount();
    await pool.mount('-o', 'salvage');
    t.ok((await readFile(pool.at('file'))).equals(content));
    await t.rejects(writeFile(pool.at('new'), ''), { code: 'EROFS' });
  },
);
