/** The `--rate` option of the verbs that start a long job. */
import { InvalidArgumentError, Option } from 'commander';
import { parseRate } from '../../base/values/size.js';

/** The option's value is in bytes per second, and 0 means no limit. */
export function rateOption(): Option {
  return new Option('--rate <RATE>', 'limit the rate, such as 50M or 50MB/s; 0 means no limit').argParser((text) => {
    const rate = parseRate(text);
    if (rate === undefined) throw new InvalidArgumentError('A rate is a number of bytes per second, such as 50M or 50MB/s.');
    return rate;
  });
}
