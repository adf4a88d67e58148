/** The command line `kvorum status`. */

import { oneLine } from '../../util/one-line.ts';
import type { Login } from '../ask-server.ts';
import { RemoteError } from '../../migration/remote-server.ts';
import { type Disk, sleep, messageOf } from '../../env/env.ts';
import { exitCode } from '../run-tool.ts';
import type { Address } from '../address.ts';
import {
  addressOf,
  DEFAULT_SERVER,
  loginOf,
  parseLine,
  serverFlags,
  serverHelp,
  serverNamed,
  tlsOptionsText,
} from '../command-line.ts';
import { askCluster, type AskParts, SilentNodeError } from './ask-cluster.ts';
import { AT_MAXCLIENTS, type Finding, MAXCLIENTS_ADVICE } from './finding.ts';
import { findingsOf } from './findings.ts';
import { followersOf } from './followers.ts';
import { type ClusterFacts } from './node-facts.ts';
import { statusText } from './status-text.ts';

const statusHelp = `kvorum status [[--server] HOST:PORT] [--json] [--watch [SECONDS]] [options]
    Discovers the cluster through one node (default: ${DEFAULT_SERVER}) and asks every node for its state. Prints which
    failures the cluster survives, one line per node and follower, then each problem and what to do about it.

--json          prints JSON instead: {"cluster": …, "nodes": […], "followers": […], "findings": […]}
--watch         refreshes every 2 seconds, or every SECONDS, until Ctrl-C

${serverHelp}

Exit codes: 0 nothing is wrong, 1 there is a problem or no answer, 2 wrong command line.`;

const WATCH_SECONDS = 2;
/** Clears a terminal and begins at its top. */
const CLEAR = '\u001b[H\u001b[2J\u001b[3J';

export interface StatusParts extends AskParts {
  readonly disk: Disk;
  readonly print: (line: string) => void;
  readonly printError: (line: string) => void;
  /** Password from the environment. */
  readonly password: string | undefined;
  readonly isTerminal: boolean;
}

interface StatusLine {
  readonly help: boolean;
  readonly first: Address;
  readonly login: Login;
  /** As they are written after a command, with a leading space; empty without TLS. */
  readonly tlsOptions: string;
  readonly json: boolean;
  /** If undefined, the status is shown once. */
  readonly everySeconds: number | undefined;
}

/** Returns the exit code of `kvorum status <argv>`. */
export async function runStatus(argv: readonly string[], parts: StatusParts): Promise<number> {
  let line: StatusLine;
  try {
    line = parse(argv, parts);
  } catch (error) {
    parts.printError(`kvorum status: ${messageOf(error)}\nsee kvorum status --help`);
    return exitCode.MISTAKE;
  }
  if (line.help) {
    parts.print(statusHelp);
    return exitCode.FINE;
  }
  const { everySeconds } = line;
  if (everySeconds === undefined) return show(line, parts, '');
  for (;;) {
    await show(line, parts, parts.isTerminal ? CLEAR : '');
    await sleep(parts.timers, everySeconds * 1000);
  }
}

async function show(line: StatusLine, parts: StatusParts, before: string): Promise<number> {
  let facts: ClusterFacts;
  try {
    facts = await askCluster(parts, line.first, line.login);
  } catch (error) {
    const isPlain = error instanceof RemoteError && !AT_MAXCLIENTS.test(error.message);
    const advice = isPlain ? '' : `\n${adviceFor(error, line.login)}`;
    parts.printError(`${before}kvorum status: ${oneLine(messageOf(error))}${advice}`);
    return exitCode.PROBLEMS;
  }
  const findings = findingsOf(facts, parts.clock.wallMs()).map((finding) => withOptions(finding, line.tlsOptions));
  parts.print(before + (line.json ? jsonOf(facts, findings) : statusText(facts, findings)));
  return findings.some(({ isProblem }) => isProblem) ? exitCode.PROBLEMS : exitCode.FINE;
}

/** The commands that a remedy suggests need the TLS options that this one was given. */
function withOptions(finding: Finding, options: string): Finding {
  const commands = /\bredis-cli(?= -h)|\bkvorum (?:backup|compare|cutover|cluster \w+)(?= )/g;
  return { ...finding, remedy: finding.remedy.replaceAll(commands, (command) => command + options) };
}

function adviceFor(error: unknown, { tls }: Login): string {
  if (AT_MAXCLIENTS.test(messageOf(error))) return MAXCLIENTS_ADVICE;
  if (/closed the connection|certificate|SSL|TLS/.test(messageOf(error))) {
    return tls === undefined
      ? 'if that is a TLS port, give --tls and --cacert, and --cert and --key if the node asks for a client certificate'
      : 'check that this is a TLS port, that --cacert signed its certificate, and that it accepts --cert and --key';
  }
  return error instanceof SilentNodeError
    ? 'it accepts connections, so it is busy or hangs: ask another node of its cluster, or this one again in a minute'
    : 'start that node, or ask another one of its cluster';
}

function jsonOf({ cluster, nodes }: ClusterFacts, findings: readonly Finding[]): string {
  const shown = nodes.map((node) => ({ ...node, info: Object.fromEntries(node.info) }));
  return oneLine(
    JSON.stringify({ cluster: Object.fromEntries(cluster), nodes: shown, followers: followersOf(nodes), findings }),
  );
}

const flags = {
  help: { type: 'boolean', short: 'h' },
  ...serverFlags,
  json: { type: 'boolean' },
  watch: { type: 'boolean' },
} as const;

/** Throws an error that says what is wrong with the command line. */
function parse(argv: readonly string[], parts: StatusParts): StatusLine {
  const { values, positionals } = parseLine(argv, flags);
  const words = [...positionals];
  const seconds = values.watch === true ? words.findIndex((word) => /^\d+(?:\.\d+)?$/.test(word)) : -1;
  const every = seconds < 0 ? WATCH_SECONDS : Number(words.splice(seconds, 1)[0]);
  if (every <= 0) throw new Error('--watch takes a number of seconds above 0');
  const [address, ...more] = words;
  if (more.length > 0) throw new Error(`one address is enough: that node reports the others (${more.join(' ')})`);
  const first = addressOf(serverNamed(values, 'HOST:PORT', address) ?? DEFAULT_SERVER);
  return {
    help: values.help === true,
    first,
    login: loginOf(values, parts),
    tlsOptions: tlsOptionsText(values),
    json: values.json === true,
    everySeconds: values.watch === true ? every : undefined,
  };
}
