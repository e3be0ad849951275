/** Loaded into a command with --import, this moves its clock by $SKEW_SECONDS. The machine's clock stays as it is. */
import { systemClock } from '../../../../src/base/async/clock.js';

const now = systemClock.now.bind(systemClock);
systemClock.now = () => ({ ...now(), seconds: now().seconds + Number(process.env.SKEW_SECONDS) });
