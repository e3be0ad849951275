/** Identifies devices in an imitation of sysfs, and reads their SMART state from an imitation of smartctl. */
import t from 'tap';
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { must } from '../../../../src/base/assert.js';
import { smartState } from '../../../../src/admin/monitoring/api/smart-text.js';
import { emptyState } from '../../../../src/admin/monitoring/events/event-store.js';
import { HardwareWatch, presentDevices } from '../../../../src/admin/monitoring/events/hardware-watch.js';
import {
  describeHardware,
  identifyDevice,
  remembering,
  withSmart,
} from '../../../../src/admin/monitoring/events/hardware.js';
import { parseSmartType, readSmartTypes, storeSmartType } from '../../../../src/admin/monitoring/events/smart-types.js';
import { parseSmartctl, parseSmartReadings } from '../../../../src/admin/monitoring/events/smartctl.js';
import type { DiskSet } from '../../../../src/data/disk/disk-set.js';
import { runHelper } from '../../../../src/pool/process/helper-program.js';
import { createFakeIndex } from '../../../metadata/index/fake-log.js';
import { until } from '../../../support/pool.js';
import { writeScript } from '../alerts/rig.js';

const root = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
t.teardown(() => rm(root, { recursive: true }));
const at = async (path: string): Promise<string> => {
  await mkdir(dirname(join(root, path)), { recursive: true });
  return join(root, path);
};
const files = {
  'block/sda/dev': '8:0\n',
  'block/sda/sda1/partition': '1\n',
  'block/sda/device/model': 'WDC WD40EFRX-68N\n',
  'udev/b8:0': 'E:ID_MODEL=WDC_WD40EFRX-68N32N0\nE:ID_SERIAL_SHORT=WD-123\n',
  'block/sdb/dev': '8:16\n',
  'block/sdb/device/model': 'Odd\x1b[2J   \n',
  'block/sdb/device/vpd_pg80': '\0\x80\0\x20  Z1X2',
};
const links = {
  'dev/block/8:16': 'block/sdb',
  'dev/block/253:0': 'block/dm-0',
  'block/dm-0/slaves/sda1': 'block/sda/sda1',
  'dev/block/9:0': 'block/md0',
  'block/md0/slaves/sda1': 'block/sda/sda1',
  'block/md0/slaves/sdb': 'block/sdb',
};
for (const [path, text] of Object.entries(files)) await writeFile(await at(path), text, 'latin1');
for (const [path, target] of Object.entries(links)) await symlink(join(root, target), await at(path));
const identify = (major: number, minor: number): ReturnType<typeof identifyDevice> =>
  identifyDevice(String(major * 256 + minor), { sysfs: root, udev: join(root, 'udev') });
const { signal } = new AbortController();
process.env.PATH = `${root}:${process.env.PATH}`;

t.test('a device is found through device-mapper and partitions, if there is only one', async (t) => {
  t.has(await identify(253, 0), { device: '/dev/sda', model: 'WDC WD40EFRX-68N32N0', serial: 'WD-123', smart: null });
  t.has(await identify(8, 16), { device: '/dev/sdb', model: 'Odd [2J', serial: 'Z1X2' });
  t.equal(await identify(9, 0), undefined);
  t.equal(await identify(8, 32), undefined);
});

t.test('the SMART state is kept while the device sleeps, and not for another device', async (t) => {
  const answer = (json: string, status: number): Promise<string> =>
    writeScript(join(root, 'smartctl'), `echo "$@" >${root}/arguments; echo '${json}'; exit ${status}`);
  const found = must(await identify(253, 0), 'it exists');
  await answer('{"model_name":"WD Red","smart_status":{"passed":false}}', 8);
  const failing = await withSmart(found, signal);
  t.has(failing, { model: 'WD Red', serial: 'WD-123', smart: 'failing' });
  t.match(await readFile(join(root, 'arguments'), 'utf8'), /--nocheck=standby .*\/dev\/sda\n/);
  const unread = { ...failing, smart_error: 'smartctl gave no verdict, and ended with status 2' };
  for (const json of ['{"smartctl":{"exit_status":2}}', 'no JSON', '{"smart_status":7}']) {
    await answer(json, 2);
    t.same(await withSmart(remembering(found, failing), signal), unread, json);
  }
  t.equal(remembering({ ...found, identity: 'WD-456' }, failing).smart, null);
});

t.test('a program that hangs is given up', async (t) => {
  await t.rejects(runHelper(['sleep', '600'], { timeoutMs: 50, signal }), { code: 'ETIMEDOUT' });
});

const ata = (...rows: (readonly [number, string, string])[]): object => ({
  ata_smart_attributes: { table: rows.map(([id, name, string]) => ({ id, name, raw: { value: 2 ** 40, string } })) },
});

t.test('the readings of ATA, SCSI and NVMe devices', async (t) => {
  const known = (told: object): object =>
    Object.fromEntries(
      Object.entries(parseSmartReadings(parseSmartctl(JSON.stringify(told)))).filter(([, value]) => value !== null),
    );
  const packed = ata(
    [5, 'Reallocated_Sector_Ct', '8 (0 3)'],
    [197, 'Current_Pending_Sector', String(2 ** 32 + 2)],
    [198, 'Uncorrectable_Sector_Ct', '0/5012'],
  );
  t.strictSame(known(packed), { reallocated_sectors: 8, pending_sectors: 2, uncorrectable_sectors: 0 });
  t.strictSame(
    known(ata([198, 'Host_Reads_GiB', '9000'], [197, 'Not_In_Use', '0'], [5, 'Retired_Block_Count', '0x0010'])),
    {},
  );
  const log = { read: { total_uncorrected_errors: 3 }, write: { total_uncorrected_errors: 1 } };
  const scsi = { scsi_grown_defect_list: 56, scsi_pending_defects: { count: 0 }, scsi_error_counter_log: log };
  t.strictSame(known({ ...scsi, temperature: { current: 0, drive_trip: 0 } }), {
    reallocated_sectors: 56,
    pending_sectors: 0,
    media_errors: 4,
  });
  const nvme = {
    nvme_smart_health_information_log: { percentage_used: 103, media_errors: 7 },
    temperature: { current: 61 },
    smart_status: 7,
  };
  t.strictSame(known(nvme), {
    wear_percent: 103,
    media_errors: 7,
    temperature_celsius: 61,
    temperature_limit_celsius: 70,
  });
});

t.test('a device that stops answering keeps only its bad readings', async (t) => {
  let known = must(await identify(253, 0), 'it exists');
  const after = async (told: object): Promise<unknown[]> => {
    await writeScript(join(root, 'smartctl'), `echo '${JSON.stringify(told)}'`);
    known = await withSmart(known, signal);
    const { smart, readings } = known;
    return [
      smartState(known),
      smart,
      readings?.pending_sectors,
      readings?.reallocated_sectors,
      readings?.temperature_celsius,
    ];
  };
  const table = ata([5, 'Reallocated_Sector_Ct', '0'], [197, 'Current_Pending_Sector', '480']);
  const says = (string: string): object => ({ smartctl: { messages: [{ string }], exit_status: 2 } });
  t.strictSame(await after({ ...table, smart_status: { passed: true }, temperature: { current: 40 } }), [
    'warning',
    'passed',
    480,
    0,
    40,
  ]);
  t.strictSame(await after(says('Device is in STANDBY mode, exit(2)')), ['warning', 'passed', 480, 0, null]);
  t.strictSame(await after(says('Smartctl open device: /dev/sda failed: Permission denied')), [
    'warning',
    null,
    480,
    null,
    null,
  ]);
});

const HEALTHY = JSON.stringify({ smart_status: { passed: true }, ...ata([5, 'Reallocated_Sector_Ct', '0']) });
const UNKNOWN = { smart: null, readings: { reallocated_sectors: null } };
const saying = (string: string): string => `echo '${JSON.stringify({ smartctl: { messages: [{ string }] } })}'; exit 2`;

t.test('every failure makes a good state unknown, and says why', async (t) => {
  const found = must(await identify(253, 0), 'it exists');
  const read = async (known: typeof found, script: string): Promise<typeof found> => {
    await writeScript(join(root, 'smartctl'), script);
    return withSmart(known, signal);
  };
  const passed = await read(found, `echo '${HEALTHY}'`);
  for (const [script, reason] of [
    [saying('Device is in SLEEP mode, exit(2)'), /did not answer/],
    [saying('/dev/sda: Unknown USB bridge [0x1234:0x5678 (0x100)]'), /Unknown USB bridge.*disk smart-type/],
    [saying('CHECK POWER MODE not implemented, ignoring -n option'), /no verdict/],
    ['exit 127', /not installed/],
    ['kill -KILL $$', /SIGKILL/],
  ] as const) {
    const failed = await read(passed, script);
    t.hasStrict(failed, UNKNOWN, script);
    t.match(failed.smart_error, reason);
    t.strictSame(await read(failed, `echo '${HEALTHY}'`), passed);
  }
  for (const mode of ['STANDBY_Y', 'STANDBY BY TIMER', 'LOW POWER']) {
    t.strictSame(await read(passed, saying(`Device is in ${mode} mode, exit(2)`)), passed, mode);
  }
  t.hasStrict(describeHardware(passed, false), { ...UNKNOWN, serial: 'WD-123' }, 'an offline disk');
  t.equal(describeHardware({ ...passed, smart: 'failing' }, false)?.smart, 'failing');
});

t.test('a device type follows its disk through a restart and to another device name', async (t) => {
  const refusal = saying('Unknown USB bridge');
  await writeScript(join(root, 'smartctl'), `case "$*" in *--device=sat,12*) echo '${HEALTHY}';; *) ${refusal};; esac`);
  const { store: index } = createFakeIndex();
  const durable = t.capture(index, 'durable', async () => undefined);
  const state = emptyState(0);
  const boot = async (numbers: Record<string, number>): Promise<HardwareWatch> => {
    const members = Object.entries(numbers).map(([id, number]) => ({
      member: { id },
      disk: { directory: root, probe: async () => undefined, capacity: async () => ({ fileSystem: String(number) }) },
    }));
    const diskSet = { members: () => members } as unknown as DiskSet;
    const types = await readSmartTypes(index);
    return new HardwareWatch({ state, diskSet, asksSmart: true, types, signal }, { sysfs: root, udev: root });
  };
  const sda = 253 * 256;
  const sdb = 8 * 256 + 16;
  const raid = 9 * 256;

  const first = await boot({ a: sda, b: sdb });
  await first.useTypes(await storeSmartType(index, ['a', 'b'], 'a', 'sat,12'), 'a');
  t.equal(durable.calls.length, 1);
  t.has(state.hardware.a, { device: '/dev/sda', smart: 'passed', smart_type: 'sat,12' });

  (await boot({ a: sdb, b: sda })).refresh();
  await until('both disks are read', async () => state.hardware.b?.smart_error !== undefined);
  t.has(state.hardware, { a: { device: '/dev/sdb', smart: 'passed' }, b: { device: '/dev/sda', smart: null } });

  (await boot({ a: raid })).refresh();
  await until('the disk is examined', async () => state.hardware.a?.smart_error !== undefined);
  t.hasStrict(state.hardware.a, UNKNOWN, 'a device that is no longer found has not passed');

  t.same([...(await storeSmartType(index, ['b'], 'b', 'sat'))], [['b', 'sat']]);
  await storeSmartType(index, ['b'], 'b', parseSmartType('auto'));
  t.equal((await readSmartTypes(index)).size, 0);
});

t.test('only the types of USB bridges are accepted, and none that writes to the disk', async (t) => {
  for (const type of ['sat', 'sat,auto,12', 'usbjmicron,p,x,1', 'usbcypress,0x24', 'usbasm1352r,0', 'sntrealtek/sat']) {
    t.equal(parseSmartType(` ${type.toUpperCase()}`), type);
  }
  for (const type of ['', 'sata', '-d sat', 'jmb39x,0', 'jms56x,0,force', 'sat+jmb39x,0']) {
    t.throws(() => parseSmartType(type), { code: 'EINVAL' }, type);
  }
});

t.test('a device that is gone, empty or offline is not present', async (t) => {
  const attributes = { 'sda/size': '80', 'sdb/size': '0', 'sdc/size': '80', 'sdc/device/state': 'transport-offline' };
  for (const [path, text] of Object.entries(attributes)) await writeFile(await at(`block/${path}`), `${text}\n`);
  t.same(await presentDevices(['sda', 'sdb', 'sdc', 'sdd'], root), ['sda']);
});
