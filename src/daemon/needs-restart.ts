/** A running daemon of 0.4.0 loads this module in place of one that has moved (native/released-paths.sh). */
import { OperatingError } from '../base/errors.js';

throw new OperatingError(
  'EPROTO',
  'Ostraka was upgraded, and the running daemon cannot do this before "ostraka restart"',
);
