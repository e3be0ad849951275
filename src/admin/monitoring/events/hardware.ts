/**
 * Finds the model, serial number and SMART state of the device that holds a disk. sysfs and udev's database answer
 * without touching the device. smartctl(8) asks the device itself, unless that would spin it up.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ignoreFailure, orElse } from '../../../base/errors.js';
import { isAlarming, SMART_MEASURES } from '../api/smart-text.js';
import type { DiskHardware, DiskReport } from '../api/status-report.js';
import { physicalDevices } from '../../../pool/members/devices.js';
import { runHelper } from '../../../pool/process/helper-program.js';
import type { EventState } from './event-store.js';
import { SMART_TIMEOUT_MS } from './limits.js';
import { isAsleep, parseSmartctl, readingsOf } from './smartctl.js';

type Known = EventState['hardware'][string];

/** Where the kernel and udev describe devices. */
export interface DevicePaths {
  readonly sysfs: string;
  readonly udev: string;
}

const SYSTEM_PATHS: DevicePaths = { sysfs: '/sys', udev: '/run/udev/data' };
/** Virtual devices have no SMART. */
const VIRTUAL = /^\/dev\/(loop|x?vd|z?ram|nbd|rbd|zd)/;
/** The longest model or serial number that is kept. ATA and NVMe allow 40 characters. */
const LABEL_CHARACTERS_MAX = 80;
/** The serial number follows the header of the SCSI page that holds it. */
const VPD_HEADER_BYTES = 4;

/** Returns the first text that is not blank. A device may send any bytes. */
function firstLabel(...texts: readonly (string | null | undefined)[]): string | null {
  const labels = texts.map((text) => (text ?? '').replace(/[^!-~]+/g, ' ').trim());
  return labels.find((label) => label !== '')?.slice(0, LABEL_CHARACTERS_MAX) ?? null;
}

/**
 * Describes the device below a file system. Resolves with undefined if there are several, or none.
 * @param fileSystem as `Capacity.fileSystem` names it
 */
export async function identifyDevice(fileSystem: string, { sysfs, udev } = SYSTEM_PATHS): Promise<Known | undefined> {
  const [name, other] = await physicalDevices(fileSystem, sysfs);
  if (name === undefined || other !== undefined) return undefined;
  const read = (path: string): Promise<string> => readFile(path, 'latin1').catch(orElse(''));
  const attribute = (path: string): Promise<string> => read(join(sysfs, 'block', name, path));
  const numbers = (await attribute('dev')).trim();
  if (numbers === '') return undefined;
  const database = await read(join(udev, `b${numbers}`));
  const property = (key: string): string | undefined => new RegExp(`^E:${key}=(.*)$`, 'm').exec(database)?.[1];
  // sysfs cuts the model of a SATA disk to 16 characters.
  const model = firstLabel(property('ID_MODEL')?.replaceAll('_', ' '), await attribute('device/model'));
  const page = (await attribute('device/vpd_pg80')).slice(VPD_HEADER_BYTES);
  const serial = firstLabel(
    property('ID_SERIAL_SHORT'),
    await attribute('device/serial'),
    await attribute('serial'),
    page,
  );
  return { identity: serial ?? name, device: `/dev/${name.replaceAll('!', '/')}`, model, serial, smart: null };
}

/** Combines what the system says now with what the same device has told earlier. */
export function remembering(found: Known, earlier: Known | undefined): Known {
  return earlier?.identity === found.identity ? { ...earlier, device: found.device } : found;
}

/**
 * Returns the description with the device's own answer. A sleeping device keeps its last state, except for the
 * temperature. If a device stops answering, what was bad stays and what was good becomes unknown (I15).
 */
export async function withSmart(known: Known, signal: AbortSignal): Promise<Known> {
  if (VIRTUAL.test(known.device)) return known;
  // SCSI has its counters in the error log. NVMe does not need that log.
  const logs = known.device.startsWith('/dev/nvme') ? [] : ['--log=error'];
  const words = [
    'smartctl',
    '--json',
    '--nocheck=standby',
    '--info',
    '--health',
    '--attributes',
    ...logs,
    known.device,
  ];
  // The exit status is a set of flags, and is not zero for a failing disk.
  const ended = await runHelper(words, { timeoutMs: SMART_TIMEOUT_MS, signal }).catch(ignoreFailure);
  if (signal.aborted) return known;
  const told = parseSmartctl(ended?.output ?? '');
  const passed = told.smart_status?.passed;
  const asleep = isAsleep(told);
  const readings = { ...readingsOf(told) };
  for (const measure of SMART_MEASURES) {
    if (measure.field !== 'temperature_celsius' && (asleep || isAlarming(measure, known.readings))) {
      readings[measure.field] ??= known.readings?.[measure.field] ?? null;
    }
  }
  const kept = asleep || known.smart === 'failing' ? known.smart : null;
  const assessment = passed ? 'passed' : 'failing';
  return {
    ...known,
    model: firstLabel(told.model_name, told.scsi_model_name, known.model),
    serial: firstLabel(told.serial_number, known.serial),
    smart: passed === undefined ? kept : assessment,
    readings,
  };
}

export function withHardware(disk: DiskReport, known: Known | undefined): DiskReport {
  if (known === undefined) return { ...disk, hardware: null };
  const { device, model, serial, smart, readings } = known;
  const current = readings && { readings: disk.present ? readings : { ...readings, temperature_celsius: null } };
  return { ...disk, hardware: { device, model, serial, smart, ...current } };
}

/** Names a device so that a person can find it, as in "/dev/sda (WDC WD40EFRX, serial number WD-1234)". */
export function hardwareText({ device, model, serial }: DiskHardware): string {
  const labels = [model ?? [], serial === null ? [] : `serial number ${serial}`].flat();
  return labels.length === 0 ? device : `${device} (${labels.join(', ')})`;
}
