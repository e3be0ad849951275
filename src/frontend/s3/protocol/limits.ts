/** The limits of the S3 server, each with the reason for its value. The limits of single operations are with those operations. */
import { KiB, MiB } from '../../../base/limits.js';

/** The largest XML request. A DeleteObjects with 1,000 long keys and a CompleteMultipartUpload with 10,000 parts each need about 2 MiB. */
export const XML_BYTES_MAX = 4 * MiB;
/** The deepest nesting of elements. The parser recurses, and no S3 schema is deeper than 8. */
export const XML_DEPTH_MAX = 16;
/** The most elements in a document, which bounds its tree to a few MiB. A list of 10,000 parts has at most 50,001. */
export const XML_ELEMENTS_MAX = 65_536;
/** A document is parsed in batches of about this many characters, each of which takes about a millisecond. */
export const XML_BATCH_CHARS = 16 * KiB;
/** The longest child of the root element, since a child is parsed in one piece. The largest real one is a set of 50 tags. */
export const XML_CHILD_CHARS_MAX = 128 * KiB;
