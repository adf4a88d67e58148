/**
 * Judges pipelines of reads and writes on registers that each have one writer and never get a value twice, and on
 * counters that all clients increment.
 *
 * The commands that succeeded must fit into one order in which
 * - the commands of a pipeline stand as they were sent,
 * - the keys of one MGET or MSET are read or written at one point,
 * - a pipeline that began after another had been answered comes after it, and
 * - a read comes after the write that it saw, and before the next write of that key.
 *
 * These rules are the edges of a graph, and such an order exists if the graph has no cycle. A write with an unknown outcome may take
 * effect at any time, so it is not in the graph.
 */

export interface PipelinedCommand {
  readonly key: string;
  readonly isWrite: boolean;
  /** The value of a counter's write is that of its reply. */
  readonly isCounter?: boolean;
  /** Whether it is a further key of the command before it. */
  readonly isAttached?: boolean;
  /** The value written or read; 0: the key did not exist. */
  value: number;
  outcome: 'done' | 'nothing' | 'unknown';
}

export interface Pipeline {
  readonly client: string;
  readonly commands: readonly PipelinedCommand[];
  readonly sentUs: number;
  answeredUs: number;
}

interface Vertex {
  /** Empty for a point in time. */
  text: string;
  readonly later: Vertex[];
}

/** Returns what is wrong. Requires: the pipelines are in the order in which they were sent. */
export function orderViolations(pipelines: readonly Pipeline[]): string[] {
  const vertices = new Map<PipelinedCommand, Vertex>();
  for (const { client, commands } of pipelines) {
    for (const [i, command] of commands.entries()) {
      const { isWrite, key, value, outcome } = command;
      const text = `${client} ${isWrite ? 'wrote' : 'read'} ${key} = ${value}`;
      const shared = command.isAttached === true ? vertices.get(commands[i - 1] as PipelinedCommand) : undefined;
      if (shared !== undefined) shared.text += ` and ${key} = ${value}`;
      if (outcome === 'done') vertices.set(command, shared ?? { text, later: [] });
    }
  }
  addTimeEdges(pipelines, vertices);
  const all = pipelines.flatMap(({ commands }) => commands);
  const wrong = addValueEdges(
    all.filter(({ isCounter }) => isCounter !== true),
    vertices,
  );
  for (const counter of new Set(all.filter(({ isCounter }) => isCounter).map(({ key }) => key)))
    wrong.push(
      ...addCounterEdges(
        all.filter(({ key }) => key === counter),
        vertices,
      ),
    );
  const cycle = findCycle([...vertices.values()])?.flatMap(({ text }) => (text === '' ? [] : [text]));
  if (cycle !== undefined) wrong.push(`each must precede the next, and the last the first: ${cycle.join('; ')}`);
  return wrong;
}

function addTimeEdges(pipelines: readonly Pipeline[], vertices: ReadonlyMap<PipelinedCommand, Vertex>): void {
  const answers = pipelines
    .filter(({ answeredUs }) => Number.isFinite(answeredUs))
    .toSorted((a, b) => a.answeredUs - b.answeredUs)
    .map((pipeline): Vertex & { pipeline: Pipeline } => ({ text: '', later: [], pipeline }));
  for (const [i, answer] of answers.entries()) {
    answers[i - 1]?.later.push(answer);
    const { sentUs, commands } = answer.pipeline;
    let before: Vertex | undefined = answers.findLast(({ pipeline }) => pipeline.answeredUs < sentUs);
    for (const command of commands) {
      const vertex = vertices.get(command);
      if (vertex === undefined || vertex === before) continue;
      before?.later.push(vertex);
      before = vertex;
    }
    before?.later.push(answer);
  }
}

/** Returns the reads of values that were never written. */
function addValueEdges(all: readonly PipelinedCommand[], vertices: ReadonlyMap<PipelinedCommand, Vertex>): string[] {
  const writesOf = new Map<string, PipelinedCommand[]>();
  for (const command of all) {
    if (command.isWrite) writesOf.set(command.key, [...(writesOf.get(command.key) ?? []), command]);
  }
  const wrong: string[] = [];
  for (const read of all) {
    const vertex = vertices.get(read);
    if (read.isWrite || vertex === undefined) continue;
    const writes = writesOf.get(read.key) ?? [];
    const at = writes.findIndex(({ value }) => value === read.value);
    const seen = writes[at];
    if (read.value !== 0 && (seen === undefined || seen.outcome === 'nothing')) {
      wrong.push(`${vertex.text}, which was never written`);
    } else if (seen?.outcome !== 'unknown') {
      if (seen !== undefined) vertices.get(seen)?.later.push(vertex);
      const next = writes.find(({ outcome }, i) => i > at && outcome === 'done');
      if (next !== undefined) vertex.later.push(vertices.get(next) as Vertex);
    }
  }
  return wrong;
}

/** Orders the commands on one counter by their values. Returns the increments that were lost or made up. */
function addCounterEdges(all: readonly PipelinedCommand[], vertices: ReadonlyMap<PipelinedCommand, Vertex>): string[] {
  const rankOf = ({ value, isWrite }: PipelinedCommand): number => 2 * value - Number(isWrite);
  const done = all.filter(({ outcome }) => outcome === 'done').sort((a, b) => rankOf(a) - rankOf(b));
  let possible = all.filter(({ isWrite, outcome }) => isWrite && outcome === 'unknown').length;
  const wrong: string[] = [];
  let start: Vertex = { text: '', later: [] };
  let end = start;
  for (const [i, command] of done.entries()) {
    const vertex = vertices.get(command) as Vertex;
    if (i === 0 || rankOf(command) > rankOf(done[i - 1] as PipelinedCommand))
      [start, end] = [end, { text: '', later: [] }];
    else if (command.isWrite) wrong.push(`${vertex.text}, as did another increment`);
    if (command.isWrite) possible++;
    if (command.value > possible) wrong.push(`${vertex.text}, after at most ${possible} increments`);
    start.later.push(vertex);
    vertex.later.push(end);
  }
  return wrong;
}

/** A depth-first search without recursion, since a path may be as long as the history. */
function findCycle(roots: readonly Vertex[]): Vertex[] | undefined {
  const edgesTried = new Map<Vertex, number>();
  const finished = new Set<Vertex>();
  for (const root of roots) {
    const path = finished.has(root) ? [] : [root];
    for (let vertex = path.at(-1); vertex !== undefined; vertex = path.at(-1)) {
      const tried = edgesTried.get(vertex) ?? 0;
      edgesTried.set(vertex, tried + 1);
      const next = vertex.later[tried];
      if (next === undefined) finished.add(path.pop() as Vertex);
      else if (!edgesTried.has(next)) path.push(next);
      else if (!finished.has(next)) return path.slice(path.indexOf(next));
    }
  }
  return undefined;
}
