/** Lets the random operator work for some minutes. Each CI run does this. */
import t from 'tap';
import { testSeed } from '../../operator/seeds.js';

await testSeed(t, 152, 45);
