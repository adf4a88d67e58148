/** The web console, and the commands that the consoles of other members run here. */

import { defineModule } from '../kernel/module.ts';
import { type ConsoleListener, openConsole } from './console-listener.ts';
import { CONSOLE, answerMember } from './other-members.ts';

export const consoleModule = defineModule({
  name: 'console',
  methods: [CONSOLE],
  create({ server, dispatcher, peers }) {
    const node = { server, dispatcher };
    let listener: ConsoleListener | undefined;
    peers.serve(CONSOLE, (request) => answerMember(node, request));
    return {
      async ready() {
        listener = await openConsole(node);
      },
      drain: () => listener?.close(),
    };
  },
});
