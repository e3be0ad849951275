/** The operations on the pool as a whole, and on the process that runs it. */
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { about, texts, text, count, flag } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { clusterReportSchema } from '../monitoring/api/cluster-report.js';
import { consoleSettingsSchema } from '../../pool/config/console-settings.js';
import { s3SettingsSchema, websiteSettingsSchema } from '../../pool/config/s3-settings.js';
import { settingsSchema } from '../../pool/config/settings.js';
import { withSnakeCase } from '../monitoring/api/json.js';
import { s3ReportSchema, consoleReportSchema, websiteServerReportSchema } from '../monitoring/api/server-report.js';
import { statusReportSchema } from '../monitoring/api/status-report.js';
import { withOwnHeap } from '../../pool/process/own-memory.js';
import { loginReportSchema, stoppedSchema, stopProgressSchema } from '../api/operation-context.js';
import { serviceOperation, operation, nothing, scoped } from '../api/operation.js';

/** The most words in a restart command: program, V8 options and main module. */
const COMMAND_WORDS_MAX = 64;

const reading = { access: 'token', changes: false, request: {} } as const;
const closing = { access: 'named', changes: true, closesServers: true } as const;
const switched = (name: string, settings: object | undefined): string =>
  `${name}-${settings === undefined ? 'disable' : 'enable'}`;

export const serviceOperations = [
  serviceOperation({
    name: 'status',
    summary: 'Probe the disks, and report the health and space of the pool',
    ...reading,
    access: 'console',
    route: 'each',
    onStore: true,
    answer: statusReportSchema,
    json: withSnakeCase,
    run: (service, _, origin) => service.status(origin),
  }),
  serviceOperation({
    name: 'cluster-report',
    summary: 'Report the nodes, the partitions and the etcd of a cluster',
    ...reading,
    access: 'console',
    answer: clusterReportSchema,
    run: (service) => service.clusterReport(),
  }),
  operation({
    name: 'settings',
    onStore: true,
    summary: 'Change the given settings, and report all that were set',
    access: 'token',
    changes: ({ settings }) => Object.keys(settings).length > 0,
    request: { settings: v.optional(settingsSchema, {}), ...scoped },
    answer: v.object({
      settings: v.optional(settingsSchema),
      pending: about('The settings that take effect at the next mount.', texts),
      defaults: about("The defaults that depend on the daemon's memory.", v.optional(settingsSchema)),
      differing_partitions: about('The partitions with other settings than partition 0.', v.optional(v.array(count))),
      warnings: v.optional(texts),
    }),
    audit: { fields: ['settings'] },
    route: {
      definition: 'new',
      merge: ([first = { pending: [] }, ...rest]) => {
        const differing = rest.flatMap(({ settings }, at) =>
          isDeepStrictEqual(settings, first.settings) ? [] : at + 1,
        );
        const warnings = [...(first.warnings ?? [])];
        if (differing.length > 0) {
          warnings.push(`these partitions have other settings than partition 0: ${differing.join(', ')}.`);
        }
        return { ...first, differing_partitions: differing, warnings };
      },
    },
    async run({ pool }, { settings }) {
      const pending = await pool.changeSettings(settings);
      const { stored, defaults, lowered } = pool.settingsStore;
      return { pending: pending.map(({ key }) => key), settings: stored, defaults, warnings: lowered };
    },
  }),
  operation({
    name: 'sync',
    summary: 'Make everything durable that has reached the daemon',
    route: 'each',
    ...reading,
    answer: nothing,
    async run({ pool: { namespace } }) {
      const failure = await namespace.syncAll().catch(asOperatingError);
      // A failure may pass, so a loss must not hide behind it.
      const error = namespace.losses.takeUnreported() ?? failure;
      if (error instanceof OperatingError) throw error;
      return {};
    },
  }),
  serviceOperation({
    name: 'writers',
    summary: 'List the files that are open for writing, which may have dirty pages in the kernel',
    ...reading,
    answer: v.object({ mountpoint: v.nullable(text), paths: texts }),
    run: (service) => service.writers(),
  }),
  serviceOperation({
    name: 's3',
    summary: 'Apply and store the settings of the S3 server; without them, disable it',
    access: 'named',
    changes: true,
    request: { settings: v.optional(s3SettingsSchema) },
    answer: v.nullable(s3ReportSchema),
    audit: { fields: ['settings'], as: ({ settings }) => switched('s3', settings) },
    run: (service, { settings }) => service.configureS3(settings),
  }),
  serviceOperation({
    name: 'website',
    summary: 'Apply and store where the websites of buckets are served; without settings, stop serving them',
    access: 'named',
    changes: true,
    request: { settings: v.optional(websiteSettingsSchema) },
    answer: v.nullable(websiteServerReportSchema),
    audit: { fields: ['settings'], as: ({ settings }) => switched('website', settings) },
    run: (service, { settings }) => service.configureWebsites(settings),
  }),
  serviceOperation({
    name: 'console',
    summary: 'Apply and store the settings of the console and this API; without them, disable both',
    ...closing,
    request: { settings: v.optional(consoleSettingsSchema) },
    answer: v.nullable(consoleReportSchema),
    audit: { fields: ['settings'], as: ({ settings }) => switched('console', settings) },
    run: (service, { settings }) => service.configureConsole(settings),
  }),
  serviceOperation({
    name: 'console-login',
    summary: "Create a link that starts a session of the console's operator",
    access: 'named',
    changes: true,
    request: {},
    answer: loginReportSchema,
    audit: { byLeader: true },
    run: (service, _, origin) => service.login(origin),
  }),
  serviceOperation({
    name: 'restart',
    summary: 'Make everything durable, and hand the pool over to the daemon that `command` starts',
    ...closing,
    request: { command: v.pipe(texts, v.minLength(2), v.maxLength(COMMAND_WORDS_MAX)) },
    answer: v.object({ pid: count, served: flag }),
    audit: { fields: ['command'] },
    run: async (service, { command }) => ({
      pid: process.pid,
      served: await service.restart(await withOwnHeap(command)),
    }),
  }),
  serviceOperation({
    name: 'stop',
    summary: 'Unmount, make everything durable and exit',
    ...closing,
    request: { lazy: about('Unmounts even if files are open.', v.optional(flag, false)) },
    answer: stoppedSchema,
    audit: { fields: ['lazy'] },
    run: async (service, { lazy }) => ({ pid: process.pid, ...(await service.stop(lazy)) }),
  }),
  // A closing daemon accepts no connections, so a command connects before it asks for the stop.
  serviceOperation({
    name: 'stop-progress',
    summary: 'Report the progress of a stop, and what remains to be written',
    ...reading,
    answer: stopProgressSchema,
    whileStopping: true,
    run: (service) => service.stopProgress(),
  }),
  serviceOperation({
    name: 'release',
    summary: 'Tell a daemon that was started for one command that this command has ended',
    ...reading,
    answer: v.object({ stays: about('The daemon stays up for other connections.', flag) }),
    run: (service) => ({ stays: service.release() }),
  }),
];
