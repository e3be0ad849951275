/** Lets the random operator take every action on a pool without encryption. */
import t from 'tap';
import { testSeed } from '../../operator/seeds.js';

await testSeed(t, 2);
