/**
 * Judges pipelines of reads and writes on registers that each have one writer and never get a value twice.
 *
 * The commands that succeeded must fit into one order in which
 * - the commands of a pipeline stand as they were sent,
 * - a pipeline that began after another had been answered comes after it, and
 * - a read comes after the write that it saw, and before the next write of that key.
 *
 * These rules are the edges of a graph, and such an order exists if the graph has no cycle. A write with an unknown outcome may take
 * effect at any time, so it is not in the graph.
 */

export interface PipelinedCommand {
  readonly key: string;
  readonly isWrite: boolean;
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
  readonly text: string;
  readonly later: Vertex[];
}

/** Returns what is wrong. Requires: the pipelines are in the order in which they were sent. */
export function orderViolations(pipelines: readonly Pipeline[]): string[] {
  const vertices = new Map<PipelinedCommand, Vertex>();
  for (const { client, commands } of pipelines) {
    for (const command of commands) {
      const { isWrite, key, value, outcome } = command;
      const text = `${client} ${isWrite ? 'wrote' : 'read'} ${key} = ${value}`;
      if (outcome === 'done') vertices.set(command, { text, later: [] });
    }
  }
  addTimeEdges(pipelines, vertices);
  const wrong = addValueEdges(pipelines, vertices);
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
      if (vertex === undefined) continue;
      before?.later.push(vertex);
      before = vertex;
    }
    before?.later.push(answer);
  }
}

/** Returns the reads of values that were never written. */
function addValueEdges(pipelines: readonly Pipeline[], vertices: ReadonlyMap<PipelinedCommand, Vertex>): string[] {
  const all = pipelines.flatMap(({ commands }) => commands);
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
