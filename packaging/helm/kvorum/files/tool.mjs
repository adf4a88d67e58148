/** Usage: node tool.mjs SUBCOMMAND [ARGUMENT ...]. It logs in, passes SIGTERM on, and exits as the subcommand does. */

import { startTool } from './login.mjs';

const tool = startTool(process.argv.slice(2));
process.on('SIGTERM', () => tool.kill());
tool.on('exit', (code) => process.exit(code ?? 1));
