/** Tidies up after earlier saves, and ends the one that is in progress. */

import { defineModule } from '../kernel/module.ts';

export const savesModule = defineModule({
  name: 'saves',
  create: ({ server: { saves } }) => ({ start: () => saves.tidy(), close: () => saves.stop() }),
});
