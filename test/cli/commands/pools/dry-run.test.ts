/** Tests that the dry runs change nothing, and predict what `df` shows for disks of different sizes. */
import { readdir, stat, statfs } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { GiB, MiB } from '../../../../src/base/limits.js';
import { formatCode } from '../../../../src/base/values/code.js';
import type { SpacePreview } from '../../../../src/pool/offline/space-preview.js';
import { Forecast } from '../../../../src/data/storage/disks/forecast.js';
import { lacking } from '../../../support/place.js';
import { TestPool, until } from '../../../support/pool.js';

t.test('init and disk add', { skip: await lacking() }, async (t) => {
  const pool = await TestPool.create(t, {
    raw: true,
    disks: 5,
    loopBytes: [100, 150, 400, 500, 300].map((each) => each * MiB),
  });
  const [a = '', b = '', c = '', d = '', added = ''] = pool.disks;
  const state = async (paths: string[]): Promise<unknown> => [
    await readdir(pool.root),
    await Promise.all(paths.map(async (path) => (await stat(path)).ctimeMs)),
  ];
  const predictAndRun = async (words: string[], untouched: string[]): Promise<SpacePreview['codes']> => {
    const before = await state(untouched);
    const { codes } = (await pool.json([...words, '--dry-run'])) as SpacePreview;
    t.same(await state(untouched), before, 'nothing has changed');
    const { stderr } = await pool.ostraka(words);
    if (words[0] === 'init') {
      t.match(stderr, /cannot be used.*in other zones/);
      await pool.mount();
    }
    const chosen = must(
      codes.find((each) => each.chosen),
      'one is chosen',
    );
    await until(
      'df agrees',
      async () => (await statfs(pool.mountpoint)).blocks === Math.floor(chosen.usable_bytes / 4096),
    );
    t.has(await pool.status(), { usable_bytes: chosen.usable_bytes, unusable_bytes: chosen.unusable_bytes });
    return codes;
  };
  const init = [
    'init',
    pool.name,
    '--code',
    '2+1',
    '--disk',
    a,
    b,
    c,
    d,
    '--zone',
    `${c}=z`,
    `${d}=z`,
    '--group',
    `${a}=ssd`,
    `${b}=ssd`,
  ];
  const codes = await predictAndRun(init, pool.disks);
  t.equal(
    codes.map(({ code, group }) => code + (group ?? '')).join(),
    '1+1,2+1,1+2,2+2,1+1ssd',
    'the zone rules out 3+1',
  );
  t.match((await pool.ostraka(['status', pool.name])).stdout, /cannot be used.*Add disks/);
  const add = ['disk', 'add', pool.name, added];
  t.equal((await predictAndRun(add, [added]))[1]?.usable_bytes_before, codes[1]?.usable_bytes);
  t.match((await pool.ostraka([...add, '--dry-run'], { mayFail: true })).stderr, /already disk/);
});

t.test('space is unusable only if no class can fill it', async (t) => {
  const disk = { freeBytes: 0, zone: undefined, active: true };
  const disks = [1, 2, 6, 6].map((size) => ({
    ...disk,
    directory: `/${size}`,
    totalBytes: size * 1024 * GiB,
    group: size === 6 ? 'big' : 'small',
  }));
  const forecast = new Forecast(disks);
  const wide = { k: 2, m: 2, group: '' };
  const mirror = { k: 1, m: 1, group: 'big' };
  const unusableTiB = (...layouts: (typeof wide)[]): number => Math.round(forecast.unusableBytes(layouts) / 1024 / GiB);
  t.same([unusableTiB(wide), unusableTiB(wide, mirror), unusableTiB(mirror)], [11, 1, 3]);
  t.match(forecast.warnings([wide]), [/of \/6, because code 2\+2 .* Code 1\+2 would hold/]);
  t.match(forecast.warnings([mirror]), [/of \/2, because no class uses/]);
  t.same(forecast.warnings([{ ...mirror, group: '' }]), []);
  t.same(forecast.sensible('').map(formatCode), ['1+1', '2+1', '3+1', '1+2', '2+2']);
  t.same(
    new Forecast(disks.map((each) => ({ ...each, directory: 's3://bucket/a?endpoint=http://127.0.0.1:1' }))).warnings([
      wide,
    ]),
    [],
    'stores without a size',
  );
});
