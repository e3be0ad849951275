/** The answer to a request for all partitions of a cluster. */
import * as v from 'valibot';
import { about, count, flag, type Infer, text, texts } from '../../base/data/schemas.js';
import { serialisedErrorSchema } from '../../base/serialised-error.js';

const partitionStepSchema = v.object({
  partition: count,
  answer: about("The operation's usual answer, unless there is an error.", v.optional(v.unknown())),
  error: v.optional(serialisedErrorSchema),
  fields: about('The fields of the request that differ for this partition.', v.optional(v.record(text, v.unknown()))),
  next: about('A further item of this partition follows, which is an answer of this operation.', v.optional(text)),
});
/** One answer, or the error, of one partition. An operation with steps has several answers. */
export type PartitionStep = Infer<typeof partitionStepSchema>;

export const partitionsPageSchema = v.object({
  items: v.array(partitionStepSchema),
  done: about('True for the last page. The following fields are empty before that.', flag),
  covered: about('The partitions that have answered.', v.array(count)),
  absent: about('The partitions that do not have what the request names.', v.array(count)),
  missing: about(
    'The partitions that have failed. The request is complete only if this and `gaps` are empty.',
    v.array(count),
  ),
  gaps: about('Why the result may be incomplete although no partition has failed.', texts),
});
export type PartitionsPage = Infer<typeof partitionsPageSchema>;
