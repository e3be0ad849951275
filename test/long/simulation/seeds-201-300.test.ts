/** Continues test/simulation/histories.test.ts, which would exceed its time limit with all seeds. */
import t from 'tap';
import { testSeeds } from '../../simulation/seeds.js';

await testSeeds(t, 201, 300);
