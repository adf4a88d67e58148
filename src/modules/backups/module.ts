/** Tidies up after earlier saves, and ends the saves and backups that are in progress. */

import { defineModule } from '../../kernel/module.ts';

export const backupsModule = defineModule({
  name: 'backups',
  create({ server }) {
    return {
      start: () => server.saves.tidy(),
      async close() {
        await server.saves.stop();
        server.backups.close();
      },
    };
  },
});
