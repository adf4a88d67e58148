/** Versions of the product that give the right replies at too high a cost. The walk must catch each. */

import type { Patch } from '../node/mutant-loader.ts';
import type { Rule } from './rules.ts';

interface CostMutant extends Patch {
  /** A command that then breaks this rule on this shape. */
  readonly command: string;
  readonly shape: string;
  readonly rule: Rule;
}

export const costMutants: Readonly<Record<string, CostMutant>> = {
  'ranks-by-counting': {
    file: 'keyspace/cells/element-places.js',
    find: 'const WALKED_ELEMENTS = ',
    replace: 'const WALKED_ELEMENTS = 1e9 + ',
    command: 'ZRANK',
    shape: '1',
    rule: 'recordsRead',
  },
  'reads-by-writing': {
    file: 'repl/register/read-core.js',
    find: '    deliver(work, version) {',
    replace: "    deliver(work, version) { return this.finish(work, { ...work, kind: 'settle' });",
    command: 'HGET',
    shape: '3',
    rule: 'stores',
  },
};
