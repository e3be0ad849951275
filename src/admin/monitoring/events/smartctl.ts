/**
 * Reads the JSON output of smartctl 7 for ATA, SCSI and NVMe devices. A field that is missing or malformed costs only
 * itself.
 */
import * as v from 'valibot';
import { integer } from '../../../base/data/schemas.js';
import type { SmartReadings } from '../api/status-report.js';

/**
 * The temperatures from which a hard disk and an SSD get a warning. Most hard disks are rated for 60 °C, and most SSDs
 * for 70 °C.
 */
const HARD_DISK_CELSIUS_WARNED = 55;
const SSD_CELSIUS_WARNED = 70;

const maybe = <Schema extends v.GenericSchema>(
  schema: Schema,
): v.GenericSchema<unknown, v.InferOutput<Schema> | undefined> => v.fallback(v.optional(schema), undefined);
const count = maybe(integer(0));
const text = maybe(v.string());
/** Devices without a sensor report 0 or 255. */
const celsius = maybe(integer(1, 150));
const errors = maybe(v.object({ total_uncorrected_errors: count }));

const outputSchema = v.object({
  smartctl: maybe(v.object({ messages: v.array(v.object({ string: v.string() })) })),
  model_name: text,
  scsi_model_name: text,
  serial_number: text,
  rotation_rate: count,
  smart_status: maybe(v.object({ passed: v.boolean() })),
  temperature: maybe(v.object({ current: celsius, op_limit_max: celsius, drive_trip: celsius })),
  endurance_used: maybe(v.object({ current_percent: count })),
  ata_smart_attributes: maybe(
    v.object({
      table: v.array(maybe(v.object({ id: count, name: v.string(), raw: v.object({ string: v.string() }) }))),
    }),
  ),
  nvme_smart_health_information_log: maybe(v.object({ percentage_used: count, media_errors: count })),
  scsi_grown_defect_list: count,
  scsi_pending_defects: maybe(v.object({ count })),
  scsi_error_counter_log: maybe(v.object({ read: errors, write: errors, verify: errors })),
  scsi_percentage_used_endurance_indicator: count,
});
type Output = Partial<v.InferOutput<typeof outputSchema>>;

export function parseSmartctl(json: string): Output {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), outputSchema), json);
  return parsed.success ? parsed.output : {};
}

const messagesOf = ({ smartctl }: Output): string[] => smartctl?.messages.map(({ string }) => string) ?? [];

/** smartctl says this whenever CHECK POWER MODE fails. No device reports that mode. */
const NO_ANSWER = /^Device is in SLEEP mode/;

/**
 * Returns true if smartctl says that the device is in a power-saving mode. The exit status cannot tell this from a
 * device that could not be opened.
 */
export function isAsleep(told: Output): boolean {
  return messagesOf(told).some((message) => /^Device is in .* mode/.test(message) && !NO_ANSWER.test(message));
}

/** Explains an output that has no verdict, if smartctl gives a reason. */
export function explainSmartctlOutput(told: Output): string | undefined {
  if (isAsleep(told)) return 'the device is in standby, and is not woken';
  const message = messagesOf(told).find((each) => !each.endsWith('ignoring -n option'));
  if (message === undefined) return undefined;
  if (NO_ANSWER.test(message)) return 'the device did not answer the command CHECK POWER MODE';
  return message.includes('USB bridge') ? `${message}; give its type with "ostraka disk smart-type"` : message;
}

/**
 * Some SSDs use an attribute's id for something else, such as 198 for the GiB read, so the name must fit too. Vendors
 * pack several numbers into `raw.value`. smartctl unpacks them in `raw.string`, as in "8 (0 3)" or "0/5012", where the
 * count comes first.
 */
function attribute(told: Output, id: number, name: RegExp): number | null {
  const row = told.ata_smart_attributes?.table.find((each) => each?.id === id && name.test(each.name));
  const digits = /^\d{1,15}\b/.exec(row?.raw.string ?? '')?.[0];
  // For a model that smartctl does not know, the vendor's data may remain above the low 32 bits.
  return digits === undefined ? null : Number(digits) % 2 ** 32;
}

export function parseSmartReadings(told: Output): SmartReadings {
  const { nvme_smart_health_information_log: nvme, temperature } = told;
  const uncorrected = Object.values(told.scsi_error_counter_log ?? {}).flatMap(
    (each) => each?.total_uncorrected_errors ?? [],
  );
  const usualLimit = nvme !== undefined || told.rotation_rate === 0 ? SSD_CELSIUS_WARNED : HARD_DISK_CELSIUS_WARNED;
  const limit = temperature?.op_limit_max ?? Math.min(usualLimit, temperature?.drive_trip ?? Infinity);
  return {
    pending_sectors: told.scsi_pending_defects?.count ?? attribute(told, 197, /Pending_Sector/),
    reallocated_sectors: told.scsi_grown_defect_list ?? attribute(told, 5, /Realloc|Retired|Bad_Bl/),
    uncorrectable_sectors: attribute(told, 198, /Unc/i),
    media_errors:
      uncorrected.length > 0
        ? uncorrected.reduce((sum, each) => sum + each)
        : (nvme?.media_errors ?? attribute(told, 187, /Unc|_UE_/)),
    wear_percent:
      nvme?.percentage_used ??
      told.scsi_percentage_used_endurance_indicator ??
      told.endurance_used?.current_percent ??
      null,
    temperature_celsius: temperature?.current ?? null,
    temperature_limit_celsius: temperature?.current === undefined ? null : limit,
  };
}
