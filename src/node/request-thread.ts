/** The worker thread for computations that are too long for the event loop (keyspace/rows/offload.ts). */

import { JSON_TASK, runJsonJob } from '../commands/json/json-job.ts';
import type { Reply } from '../commands/reply.ts';
import { runSketchJob, SKETCH_TASK } from '../commands/sketches/sketch-job.ts';
import { runDocumentJob } from '../search/index/document-job.ts';
import { DOCUMENT_TASKS } from '../search/index/document-tasks.ts';
import { encodeAnswer, inputsOf, type Outcome, type PackedJob } from '../keyspace/rows/offload.ts';
import { encodeReplies } from '../resp/reply-writer.ts';
import { CONTENT_TASKS } from '../search/commands/content-tasks.ts';
import { budget, OutOfMemory, OverBudget, work } from '../util/budget.ts';
import { threadGauge } from './process-facts.ts';
import { jsonCommands } from '../commands/json/json.ts';

/** A small object, or an element of an array, in the heap. */
const ITEM_BYTES = 48;

const TASKS = { ...DOCUMENT_TASKS, ...CONTENT_TASKS };

function valueOf(job: PackedJob): unknown {
  const inputs = inputsOf(job);
  if (job.task === SKETCH_TASK) return runSketchJob({ ...job, inputs });
  if (job.task !== JSON_TASK) return runDocumentJob(TASKS, { ...job, inputs });
  const encode = (reply: Reply, protocol: 2 | 3): Uint8Array => Buffer.concat(encodeReplies([reply], protocol));
  return runJsonJob(jsonCommands, { ...job, inputs }, encode);
}

/** Estimates the heap that the event loop needs for its copy of a value. Bytes are not copied. */
function heapBytesOf(value: unknown): number {
  if (typeof value === 'string') return ITEM_BYTES + value.length;
  if (typeof value !== 'object' || value === null) return ITEM_BYTES / 2;
  let bytes = ITEM_BYTES;
  if (ArrayBuffer.isView(value)) return 2 * bytes;
  for (const item of Array.isArray(value) ? (value as unknown[]) : Object.values(value)) bytes += heapBytesOf(item);
  return bytes;
}

export default function runJob(job: PackedJob): Uint8Array {
  budget.watch(threadGauge(job.heapLimitBytes), { isAlone: true });
  let outcome: Outcome;
  try {
    outcome = { value: budget.within(work.REQUEST, job, valueOf) };
  } catch (thrown) {
    if (!(thrown instanceof OutOfMemory || thrown instanceof OverBudget)) throw thrown;
    outcome = { exceeded: thrown instanceof OutOfMemory ? 'memory' : 'time', message: thrown.message };
  }
  return encodeAnswer(outcome, heapBytesOf(outcome));
}
