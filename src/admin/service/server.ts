/** The operations behind `ostraka server`, and the operator's password. */
import * as v from 'valibot';
import { about, text, texts, flag } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { serverOptionsSchema } from '../../pool/config/server-settings.js';
import type { ControlService, ServerControl } from '../api/operation-context.js';
import { nothing, operation, serviceOperation } from '../api/operation.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

const serverOf = ({ server }: ControlService): ServerControl =>
  server ?? refuse('EINVAL', 'a node of a cluster is started with "ostraka serve"');

export const serverOperations = [
  serviceOperation({
    name: 'server-start',
    summary: 'Set the root credentials, take over the settings that the disks hold, and enable S3 and the console',
    access: 'socket',
    changes: true,
    request: { user: text, password: text, options: serverOptionsSchema },
    answer: v.object({ warnings: texts }),
    audit: { fields: ['options'] },
    run: async (service, { user, password, options }) => ({
      warnings: await serverOf(service).start(user, password, options),
    }),
  }),
  serviceOperation({
    name: 'server-listen',
    summary: 'Open the ports of a server whose users and buckets are in place',
    access: 'socket',
    changes: true,
    request: {},
    answer: nothing,
    audit: { when: () => false },
    async run(service) {
      await serverOf(service).listen();
      return {};
    },
  }),
  serviceOperation({
    name: 'server-reload',
    summary: 'Load the certificates of S3, the websites and the console again',
    access: 'socket',
    changes: true,
    request: {
      hasUnusableFile: about(
        'Adds to the health that the server cannot use its file, and loads nothing.',
        v.optional(flag),
      ),
    },
    answer: v.object({ warnings: texts }),
    async run(service, { hasUnusableFile }) {
      if (hasUnusableFile !== true) return { warnings: await serverOf(service).reloadCertificates() };
      serverOf(service).reportUnusableFile();
      return { warnings: [] };
    },
  }),
  serviceOperation({
    name: 'server-store',
    summary: "Copy this machine's alert receivers and the settings of its servers to the disks of a server's pool",
    access: 'socket',
    changes: true,
    request: { cancelStart: about('The start has failed, so the settings from before it count.', v.optional(flag)) },
    answer: nothing,
    audit: { when: () => false },
    async run(service, { cancelStart }) {
      if (cancelStart === true) await serverOf(service).cancelStart();
      else await serverOf(service).store();
      return {};
    },
  }),
  operation({
    name: 'console-password',
    summary: "Set the name and the password of the console's operator; without them, remove both",
    access: 'named',
    changes: true,
    route: 'accounts',
    request: {
      operator: v.optional(
        v.strictObject({
          name: about('The default is the present name, or "admin".', v.optional(text)),
          password: text,
        }),
      ),
    },
    answer: v.object({
      name: about("The operator's name. Null if only a link or a provider signs the operator in.", v.nullable(text)),
    }),
    audit: { answer: ['name'] },
    async run({ operator, isServer }, request) {
      if (isServer) {
        refuse('EINVAL', 'the operator of this pool is the root user of "ostraka server"', 'Change its two variables.');
      }
      const name = request.operator?.name ?? (await operator.name().catch(ignoreAsUnknown)) ?? 'admin';
      const wanted = request.operator && { ...request.operator, name };
      await operator.set(wanted);
      return { name: wanted?.name ?? null };
    },
  }),
];
