/**
 * Finds the model, serial number and SMART state of the device that holds a disk. sysfs and udev's database answer
 * without touching the device. smartctl(8) asks the device itself, unless that would spin it up.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asOperatingError, OperatingError, orElse } from '../../../base/errors.js';
import { printable } from '../../../base/printable.js';
import { isAlarming, SMART_MEASURES } from '../api/smart-text.js';
import type { DiskHardware, DiskReport, SmartReadings } from '../api/status-report.js';
import { physicalDevices } from '../../../pool/members/devices.js';
import { NOT_FOUND_STATUS, runHelper } from '../../../pool/process/helper-program.js';
import type { EventState } from './event-store.js';
import { SMART_TIMEOUT_MS } from './limits.js';
import { explainSmartctlOutput, isAsleep, parseSmartctl, parseSmartReadings } from './smartctl.js';

type Known = EventState['hardware'][string];

/** Where the kernel and udev describe devices. */
export interface DevicePaths {
  readonly sysfs: string;
  readonly udev: string;
}

export const SYSTEM_PATHS: DevicePaths = { sysfs: '/sys', udev: '/run/udev/data' };
/** Virtual devices have no SMART. */
const VIRTUAL = /^\/dev\/(loop|x?vd|z?ram|nbd|rbd|zd)/;
/** The longest model or serial number that is kept. ATA and NVMe allow 40 characters. */
const LABEL_CHARACTERS_MAX = 80;
/**
 * The longest reason that is kept for a failure to read SMART data. It has room for one sentence of smartctl and a
 * hint.
 */
const REASON_CHARACTERS_MAX = 200;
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

/** Fills the gaps in new readings with the earlier bad ones, or with all of them. A temperature is never kept. */
function completed(fresh: SmartReadings, earlier: SmartReadings | undefined, keep: 'bad' | 'all'): SmartReadings {
  const readings = { ...fresh };
  for (const measure of SMART_MEASURES) {
    if (measure.field !== 'temperature_celsius' && (keep === 'all' || isAlarming(measure, earlier))) {
      readings[measure.field] ??= earlier?.[measure.field] ?? null;
    }
  }
  return readings;
}

/** Describes a device that could not be read. What was bad stays, and what was good becomes unknown (I15). */
export function unanswered(known: Known, reason: string): Known {
  if (VIRTUAL.test(known.device)) return known;
  return {
    ...known,
    smart: known.smart === 'failing' ? known.smart : null,
    smart_error: printable(reason.slice(0, REASON_CHARACTERS_MAX)),
    readings: completed(parseSmartReadings({}), known.readings, 'bad'),
  };
}

function smartctlCommand({ device, smart_type: type }: Known): string[] {
  const words = ['smartctl', '--json', '--nocheck=standby', '--info', '--health', '--attributes'];
  const isNvme = device.startsWith('/dev/nvme') || type?.startsWith('snt') === true;
  // SCSI has its counters in the error log. NVMe does not need that log.
  if (!isNvme) words.push('--log=error');
  if (type !== undefined) words.push(`--device=${type}`);
  return [...words, device];
}

/** Returns the description with the device's own answer. A device in standby keeps its last state. */
export async function withSmart(known: Known, signal: AbortSignal): Promise<Known> {
  if (VIRTUAL.test(known.device)) return known;
  const command = smartctlCommand(known);
  const ended = await runHelper(command, { timeoutMs: SMART_TIMEOUT_MS, signal }).catch(asOperatingError);
  if (signal.aborted) return known;
  if (ended instanceof OperatingError) return unanswered(known, `smartctl failed: ${ended.message}`);
  if (ended.status === NOT_FOUND_STATUS && ended.output === '') return unanswered(known, 'smartctl is not installed');

  // The exit status is a set of flags, and is not zero for a failing disk.
  const told = parseSmartctl(ended.output);
  const asleep = isAsleep(told);
  const found = {
    model: firstLabel(told.model_name, told.scsi_model_name, known.model),
    serial: firstLabel(told.serial_number, known.serial),
    readings: completed(parseSmartReadings(told), known.readings, asleep ? 'all' : 'bad'),
  };
  const passed = told.smart_status?.passed;
  if (passed !== undefined) return { ...known, ...found, smart: passed ? 'passed' : 'failing', smart_error: undefined };
  if (asleep && known.smart !== null) return { ...known, ...found };
  const reason =
    explainSmartctlOutput(told) ?? (ended.errors || `smartctl gave no verdict, and ended with status ${ended.status}`);
  return { ...unanswered(known, reason), ...found };
}

export function describeHardware(known: Known | undefined, isPresent: boolean): DiskHardware | null {
  if (known === undefined) return null;
  const current = isPresent ? known : unanswered(known, 'the disk is offline');
  const { device, model, serial, smart, smart_error: error, smart_type: type, readings } = current;
  return { device, model, serial, smart, smart_error: error, smart_type: type, readings };
}

/** Adds the description of its device to the report of a disk. */
export function withHardware(disk: DiskReport, known: Known | undefined): DiskReport {
  return { ...disk, hardware: describeHardware(known, disk.present) };
}

/** Names a device so that a person can find it, as in "/dev/sda (WDC WD40EFRX, serial number WD-1234)". */
export function hardwareText({ device, model, serial }: DiskHardware): string {
  const labels = [model ?? [], serial === null ? [] : `serial number ${serial}`].flat();
  return labels.length === 0 ? device : `${device} (${labels.join(', ')})`;
}
