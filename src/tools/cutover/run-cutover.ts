/** The command line `kvorum cutover`. */

import { formatHostPort } from '../../config/cluster-options.ts';
import type { Disk } from '../../env/env.ts';
import {
  LineMistake,
  parseLine,
  positiveInteger,
  serverFlags,
  serverHelp,
  serverNamed,
  tlsOptionsText,
} from '../command-line.ts';
import { serverAt, sourceAndTarget, sourceFlags, sourceHelp, sourceValues } from '../transfer-line.ts';
import { cutOver, type CutoverDeps, reopen } from './cutover.ts';
import { CLOSE_METHODS } from './write-gate.ts';

const DEFAULT_TIMEOUT_SECONDS = 300;

const cutoverHelp = `kvorum cutover SOURCE [--server] TARGET [options]
    Moves the writes from SOURCE to TARGET, which follows it after REPLICAOF. The command closes the source to writes,
    waits until the target has applied all of them, compares both, and promotes the target. The source then stays
    closed, however long it takes to give the applications the new address.
    If a step fails or you press Ctrl-C, the source is reopened and the target keeps following it.
    To Kvorum: SOURCE is the HOST:PORT of a Redis or Valkey, or of any node of a Redis Cluster, and TARGET is the node of
    Kvorum that follows it. Back: SOURCE is any node of Kvorum, and TARGET is the Redis or Valkey that follows it.
kvorum cutover --reopen [--server] SOURCE [options]
    Lets the source take writes again. It does not have what was written to the target in the meantime.

--follow-back         makes the source follow the promoted target, so that you can switch back; the source must reach
                      the target at TARGET, and its data is replaced by a new copy
--accept-left-out     promotes a Redis or Valkey although it cannot hold some keys or indexes of Kvorum
--sample N            compares only N keys of each database, which shortens the time without writes
--no-compare          compares nothing
--timeout SECONDS     how long the target may take to catch up; default: ${DEFAULT_TIMEOUT_SECONDS}
--close-with METHOD   min-replicas: raises min-replicas-to-write, so that writes fail with NOREPLICAS; not for Kvorum
                      pause: CLIENT PAUSE WRITE without a time limit, so that writes wait
                      auto: the first of the two that the source allows (default)
                      none: you have stopped all writers yourself

${serverHelp}

${sourceHelp}

Exit codes: 0 done, 1 failed (the message says which side takes writes), 2 wrong command line.`;

const flags = {
  ...serverFlags,
  ...sourceFlags,
  help: { type: 'boolean', short: 'h' },
  reopen: { type: 'boolean' },
  'follow-back': { type: 'boolean' },
  'accept-left-out': { type: 'boolean' },
  sample: { type: 'string' },
  'no-compare': { type: 'boolean' },
  timeout: { type: 'string' },
  'close-with': { type: 'string' },
} as const;

export interface CutoverLineDeps extends CutoverDeps {
  readonly disk: Disk;
  readonly printHelp: (text: string) => void;
  /** Password from the environment. */
  readonly password: string | undefined;
}

/** Runs `kvorum cutover <args>`. Rejects with `LineMistake`, or with an error for the operator. */
export async function runCutover(args: readonly string[], deps: CutoverLineDeps): Promise<void> {
  const { values, positionals } = parseLine(args, flags);
  if (values.help === true) {
    deps.printHelp(cutoverHelp);
    return;
  }
  const ofSource = sourceValues(values);
  if (values.reopen === true) {
    const from = serverNamed(values, 'SOURCE', positionals[0]);
    if (from === undefined || positionals.length > 1) throw new LineMistake('specify one server: --reopen SOURCE');
    await reopen(serverAt(from, ofSource, deps), deps);
    return;
  }
  const [from, to] = sourceAndTarget(values, positionals);
  const closeWith = CLOSE_METHODS.find((method) => method === (values['close-with'] ?? 'auto'));
  if (closeWith === undefined) throw new LineMistake(`--close-with takes one of ${CLOSE_METHODS.join(', ')}`);
  const sample = positiveInteger('--sample', values.sample);
  const isCompared = values['no-compare'] !== true;
  if (!isCompared && sample !== undefined) throw new LineMistake('--sample and --no-compare are mutually exclusive');
  const timeoutMs = 1000 * (positiveInteger('--timeout', values.timeout) ?? DEFAULT_TIMEOUT_SECONDS);
  const source = serverAt(from, ofSource, deps);
  const login =
    (source.user === '' ? '' : ` --user ${source.user}`) + (source.password === '' ? '' : ' --pass PASSWORD');
  const reopenCommand = `kvorum cutover --reopen ${formatHostPort(source)}${login}${tlsOptionsText(ofSource)}`;
  const compare = isCompared ? (sample ?? 'all') : 'none';
  const choices = { followsBack: values['follow-back'] === true, acceptsLeftOut: values['accept-left-out'] === true };
  await cutOver(
    { source, target: serverAt(to, values, deps), closeWith, compare, timeoutMs, reopenCommand, ...choices },
    deps,
  );
}
