/** Loaded into each node if `--slots` is given. A cluster with fewer slots forms much faster. */

import { useSlots } from '../sim/node/mutant-run.ts';

useSlots(Number(new URL(import.meta.url).searchParams.get('count')));
