/** The operations on the receivers of a pool's alerts. In a cluster they concern the list that all nodes share. */
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { about, integer } from '../../base/data/schemas.js';
import { must } from '../../base/assert.js';
import { receiverChangeEdit } from '../monitoring/alerts/receiver-change.js';
import {
  adding,
  guessWebhookFormat,
  newReceiverFields,
  receiverReport,
  removing,
} from '../monitoring/alerts/receivers.js';
import { deliveryReportSchema, receiverReportSchema, SEVERITIES } from '../monitoring/api/event-report.js';
import type { ReceiverStore, ControlService } from '../api/operation-context.js';
import { declaring } from '../api/operation.js';

const alertOperation = declaring<ControlService, { readonly on: 'service'; readonly anyNode: true }>({
  on: 'service',
  anyNode: true,
});
const storeOf = ({ whole, alerts }: ControlService): ReceiverStore =>
  must(whole ?? alerts, 'a process has one list of receivers');

export const alertOperations = [
  alertOperation({
    name: 'alert-list',
    summary: 'List the alert receivers; `alert-test` tests them, and in a cluster `alert-test-all`',
    access: 'console',
    changes: false,
    request: {},
    answer: v.object({
      items: v.array(v.object({ ...receiverReportSchema.entries, ...deliveryReportSchema.entries })),
    }),
    async run(service) {
      const { items } = await storeOf(service).receivers();
      return { items };
    },
  }),
  alertOperation({
    name: 'alert-add',
    summary: 'Add an address or a webhook that receives alerts',
    access: 'console-or-named',
    changes: true,
    request: {
      ...newReceiverFields,
      type: about('Only the command line can add a program.', v.picklist(['mail', 'webhook'])),
      level: about('The lowest severity that is sent.', v.optional(v.picklist(SEVERITIES), 'warning')),
    },
    answer: receiverReportSchema,
    audit: { fields: ['type', 'level'], answer: ['id', 'receiver'] },
    async run(service, { type, target, format, level, smtp }) {
      const form = type === 'webhook' && URL.canParse(target) ? (format ?? guessWebhookFormat(target)) : undefined;
      const edit = adding({ type, target, format: form, level, smtp, addedAt: systemClock.now().seconds });
      return receiverReport(await storeOf(service).changeReceivers(edit));
    },
  }),
  alertOperation({
    name: 'alert-set',
    summary: 'Change which events a receiver gets',
    access: 'console-or-named',
    changes: true,
    request: { id: integer(1), level: about('The lowest severity that is sent.', v.picklist(SEVERITIES)) },
    answer: receiverReportSchema,
    audit: { fields: ['id', 'level'] },
    run: (service, { id, level }) =>
      storeOf(service).changeReceivers(receiverChangeEdit(id, { level })).then(receiverReport),
  }),
  alertOperation({
    name: 'alert-remove',
    summary: 'Remove an alert receiver',
    access: 'console-or-named',
    changes: true,
    request: { id: integer(1) },
    answer: receiverReportSchema,
    audit: { fields: ['id'] },
    run: (service, { id }) => storeOf(service).changeReceivers(removing(id)).then(receiverReport),
  }),
];
