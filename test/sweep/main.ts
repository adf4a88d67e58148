/** `npm run suite -- sweep`: every variadic command with very many arguments, and every collection command on very many elements. */

import { commandLine } from '../support/command-line.ts';
import { CASES } from './cases.ts';
import { Sweep } from './sweep.ts';

const HELP = `npm run suite -- sweep [options]

Sends every case of test/sweep/cases.ts to real servers. Exits with 1 if a case gets no reply or an unexpected error, or
if a server ends. Errors that name a limit or a timeout are shown as refused.

  --nodes N      1, or the size of a cluster (default: 1, then 3)
  --size N       arguments and elements (200000)
  --match REGEX  only these cases
  --multi        run the cases within MULTI and EXEC
  --heap MIB     the heap of each server
  --set 'NAME VALUE'
                 a directive for each server, such as a longer request-timeout on a busy machine; may be repeated
  --timeout S    for each case (120)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      nodes: { type: 'string' },
      size: { type: 'string', default: '200000' },
      match: { type: 'string', default: '' },
      multi: { type: 'boolean', default: false },
      set: { type: 'string', multiple: true, default: [] },
      heap: { type: 'string' },
      timeout: { type: 'string', default: '120' },
    },
  },
  ['nodes', 'size', 'heap', 'timeout'],
);

// An orderly exit also ends the servers.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

const seconds = (ms: number): string => (ms / 1000).toFixed(1).padStart(6);
const cases = CASES.filter((text) => new RegExp(values.match, 'i').test(text));
for (const nodes of values.nodes === undefined ? [1, 3] : [Number(values.nodes)]) {
  const sweep = new Sweep({
    nodes,
    size: Number(values.size),
    timeoutMs: Number(values.timeout) * 1000,
    flags: values.set.flatMap((directive) => `--${directive}`.split(' ')),
    inMulti: values.multi,
    nodeFlags: values.heap === undefined ? [] : [`--max-old-space-size=${values.heap}`],
  });
  const counts = { ok: 0, refused: 0, failed: 0 };
  for (const text of cases) {
    const { verdict, detail, tookMs, cpuMs } = await sweep.run(text);
    counts[verdict]++;
    const times = `${seconds(tookMs)} s ${seconds(cpuMs)} s CPU`;
    console.log(`${verdict.padEnd(8)}${times}  ${text}${detail === '' ? '' : `  => ${detail}`}`);
  }
  await sweep.stop();
  console.log(`${nodes} node(s): ${counts.ok} ok, ${counts.refused} refused, ${counts.failed} failed`);
  if (counts.failed > 0) process.exitCode = 1;
}
