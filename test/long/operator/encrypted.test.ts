/** Lets the random operator take every action on an encrypted pool. */
import t from 'tap';
import { testSeed } from '../../operator/seeds.js';

await testSeed(t, 1);
