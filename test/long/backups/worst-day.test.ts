/**
 * Backs up a real tree to MinIO and to a directory, flips a bit in every pack, destroys the pool, and follows each
 * recovery sheet.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import type { Sheet } from '../../../src/admin/backups/sheet.js';
import { PACK_BYTES } from '../../../src/copies/backup/limits.js';
import { BUCKET, TestStore } from '../../data/disk/s3/test-store.js';
import { shell } from '../../support/place.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { bySoak } from '../../support/tier.js';
import { isClean, skip } from './rig.js';

const limitMs = 900_000;
/** Two scopes have several thousand files. */
const PACKAGES = bySoak('"$2/node_modules/@aws-sdk" "$2/node_modules/@smithy"', '"$2/node_modules"');
/** This fills ten packs, however well the rest of the tree compresses. */
const NOISE_BYTES = 10 * PACK_BYTES;

function flipped(bytes: Uint8Array = new Uint8Array()): Buffer {
  const copy = Buffer.from(bytes);
  const at = randomInt(bytes.length);
  copy.writeUInt8(copy.readUInt8(at) ^ (1 << randomInt(8)), at);
  return copy;
}

t.test(
  'the recovery sheet alone restores a store in which every pack is damaged',
  { skip, timeout: 2 * limitMs },
  async (t) => {
    const store = await TestStore.create(t, { kind: 'minio' });
    const nas = await TestPool.create(t, { name: 'photos' });
    const [tree, usb, keyFile] = ['tree', 'usb', 'backup.key'].map((name) => join(store.folder, name)) as [
      string,
      string,
      string,
    ];
    await writeFile(keyFile, `${randomBytes(32).toString('base64')}\n`, { mode: 0o600 });
    await nas.mount();
    await shell(
      `mkdir "$1"; cd "$1"; cp -a /usr/sbin /usr/share/doc ${PACKAGES} "$2/src" .
    head -c ${NOISE_BYTES} /dev/urandom >noise
    ln src/README.md link; mkfifo fifo; truncate -s 50M sparse; echo end >>sparse; chown -R 1234:5678 src/base
    setfacl -R -m u:4321:rX,d:g:8765:rx src/data/disk; setfattr -n user.note -v kept link; rsync -aHAXS ./ "$3/"`,
      [tree, packageRoot, nas.mountpoint],
      { limitMs },
    );
    const sheets: Sheet[] = [];
    for (const [name, address] of Object.entries({ cloud: store.address('nas'), usb })) {
      const added = await nas.json(['backup', 'add', nas.name, name, '--to', address, '--backup-key-file', keyFile]);
      sheets.push((added as { recovery_sheet: Sheet }).recovery_sheet);
      await nas.ostraka(['backup', 'run', nas.name, name], { limitMs });
    }

    const isPack = (key: string): boolean => /packs\/\w+\//.test(key);
    const files = (await readdir(usb, { recursive: true })).filter(isPack);
    const keys = [...(await store.objects()).keys()].filter(isPack);
    for (const name of files) await writeFile(join(usb, name), flipped(await readFile(join(usb, name))));
    await store.withClient(async (client) => {
      for (const Key of keys) {
        const { Body } = await client.send(new GetObjectCommand({ Bucket: BUCKET, Key }));
        await client.send(
          new PutObjectCommand({ Bucket: BUCKET, Key, Body: flipped(await Body?.transformToByteArray()) }),
        );
      }
    });
    t.ok(files.length > 10 && keys.length > 10, `${files.length} and ${keys.length} packs are damaged`);
    await nas.unmount();
    await nas.ostraka(['destroy', nas.name, '--confirm', nas.name]);

    for (const { address, commands } of sheets) {
      const fresh = await TestPool.create(t, { name: 'photos', disks: 3, raw: true });
      const script = Object.entries({
        YOUR_KEY: store.credentials.accessKeyId,
        YOUR_SECRET: store.credentials.secretAccessKey,
        '/mnt/disk1 /mnt/disk2 /mnt/disk3': fresh.disks.join(' '),
        '/srv/photos': fresh.mountpoint,
      }).reduce((all, [from, to]) => all.replaceAll(from, to), commands.join('\n'));
      const start = 'cd "$1"; node=$2 main=$3; ostraka() { "$node" "$main" "$@"; }';
      const { stdout } = await shell(`${start}\n${script}`, [store.folder, process.execPath, mainProgram], {
        env: fresh.env,
        limitMs,
      });
      t.comment(stdout);
      t.equal(
        (await shell('rsync -naHAXci --delete "$1/" "$2/"', [tree, fresh.mountpoint], { limitMs })).stdout,
        '',
        address,
      );
      await isClean(t, fresh);
    }
  },
);
