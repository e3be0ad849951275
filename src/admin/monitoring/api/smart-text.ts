/** Judges and words the SMART readings of a device, for events, metrics, commands and the console. */
import { plural } from '../../../base/plural.js';
import type { DiskHardware, SmartReadings } from './status-report.js';

/** One kind of SMART reading, with the words for its alert. */
export interface SmartMeasure {
  readonly field: Exclude<keyof SmartReadings, 'temperature_limit_celsius'>;
  /** The kind of its event. */
  readonly kind: string;
  readonly label: string;
  readonly text: (value: number) => string;
  readonly remedy: string;
}

/** The wear of an SSD, in percent, that causes a warning. It leaves time to buy another. */
const WEAR_PERCENT_WARNED = 90;
/** A device that was too hot must cool by this much, so that it does not cause an alert at every other reading. */
const COOLING_CELSIUS = 5;

const SCRUB = 'Run "ostraka scrub", and replace the disk if the number grows.';
const counted = (field: SmartMeasure['field'], kind: string, label: string, noun: string): SmartMeasure => ({
  field,
  kind,
  label,
  text: (value) => plural(value, noun),
  remedy: SCRUB,
});

export const SMART_MEASURES: readonly SmartMeasure[] = [
  counted('pending_sectors', 'smart-pending', 'Pending sectors', 'pending sector'),
  counted('reallocated_sectors', 'smart-reallocated', 'Reallocated sectors', 'reallocated sector'),
  counted('uncorrectable_sectors', 'smart-uncorrectable', 'Uncorrectable sectors', 'uncorrectable sector'),
  counted('media_errors', 'smart-media-errors', 'Media errors', 'media error'),
  {
    field: 'wear_percent',
    kind: 'smart-wear',
    label: 'Wear in %',
    text: (value) => `${value} % wear`,
    remedy: 'Plan to replace the disk.',
  },
  {
    field: 'temperature_celsius',
    kind: 'smart-temperature',
    label: 'Temperature in °C',
    text: (value) => `${value} °C`,
    remedy: 'Check its cooling.',
  },
];

/**
 * Returns whether a SMART reading needs attention, or undefined if it is unknown.
 * @param reported an alert about it is open
 */
export function isAlarming(
  { field }: SmartMeasure,
  readings: SmartReadings | undefined,
  reported = false,
): boolean | undefined {
  const value = readings?.[field] ?? null;
  if (readings === undefined || value === null) return undefined;
  if (field === 'temperature_celsius') {
    return value >= (readings.temperature_limit_celsius ?? Infinity) - (reported ? COOLING_CELSIUS : 0);
  }
  return value >= (field === 'wear_percent' ? WEAR_PERCENT_WARNED : 1);
}

/** Returns the readings that need attention, such as "480 pending sectors". */
export function smartFindings(hardware: DiskHardware | null | undefined): string[] {
  const readings = hardware?.readings;
  return SMART_MEASURES.filter((measure) => isAlarming(measure, readings)).map(({ field, text }) =>
    text(readings?.[field] ?? 0),
  );
}

/**
 * Returns the SMART state to show: the device's verdict, or `warning` if a reading needs attention. Firmware lets a
 * disk with hundreds of unreadable sectors pass, so its verdict alone is not shown.
 */
export function smartState(hardware: DiskHardware | null | undefined): DiskHardware['smart'] | 'warning' {
  return hardware?.smart !== 'failing' && smartFindings(hardware).length > 0 ? 'warning' : (hardware?.smart ?? null);
}
