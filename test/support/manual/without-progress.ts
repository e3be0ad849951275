/**
 * Is preloaded into the manual's commands. A terminal erases the progress bar at the end, so the manual shows none,
 * but a pipe would get lines whose number depends on the machine's speed.
 */
import { Output } from '../../../src/cli/shared/output.js';

Output.prototype.progress = () => undefined;
