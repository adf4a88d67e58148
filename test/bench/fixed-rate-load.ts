/**
 * A load generator that sends GETs and SETs at a fixed rate, whatever the replies do. Latency counts from the time at which a
 * request was due, so a stall counts for every request that it delays (there is no coordinated omission).
 * It shares the machine with the servers, so it allocates nothing per request and parses replies in place.
 */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';

import { whole } from './statistics.ts';

export interface DataSet {
  readonly keys: number;
  readonly valueBytes: number;
}

export interface Traffic extends DataSet {
  readonly perSecond: number;
  readonly seconds: number;
  readonly connections: number;
  readonly readShare: number;
  readonly nextKey: () => number;
  /** A request that is due while this many are unanswered is dropped, as by an application with a bounded queue. */
  readonly maxInFlight: number;
}

export interface Outcome {
  /** By request, in the order in which they were due. A dropped request has Infinity. */
  readonly latenciesMs: Float32Array;
  /** In the same order, 1 for a write, and 1 for a request with an error or a wrong reply. */
  readonly isWrite: Uint8Array;
  readonly hasFailed: Uint8Array;
  /** Requests that were answered correctly before the load ended. */
  readonly servedInTime: number;
  readonly answered: number;
  /** Counts by the first word of the error, or by `wrong` for a value that is missing or has another length. */
  readonly errors: ReadonlyMap<string, number>;
  /** From the end of the load to the last reply. */
  readonly drainMs: number;
}

const KEY_DIGITS = 12;
const KEY = `$${5 + KEY_DIGITS}\r\n${keyText(0)}\r\n`;
const GET = Buffer.from(`*2\r\n$3\r\nGET\r\n${KEY}`);
const SET = Buffer.from(`*3\r\n$3\r\nSET\r\n${KEY}`);

/** Values are slices of this, so they do not compress. */
const NOISE = randomBytes(1 << 24);
const READ_BUFFER = Buffer.allocUnsafe(1 << 18);
const SLAB_BYTES = 1 << 20;

const FILL_CONNECTIONS = 12;
const FILL_PIPELINE = 32;

const [LF, DOLLAR, MINUS, ZERO] = [10, 36, 45, 48];

export function keyText(key: number): string {
  return `user:${String(key).padStart(KEY_DIGITS, '0')}`;
}

/** One connection. It gathers requests until `flush`, and reports each reply with its error, if it is one. */
class Connection {
  readonly socket: Socket;
  private readonly valueBytes: number;
  private readonly lengthLine: Buffer;
  private readonly onReply: (error: string | undefined) => void;
  private slab = Buffer.allocUnsafe(0);
  private flushed = 0;
  private end = 0;
  /** The start of a line that the last read cut off, and the bytes of a value that are still to come. */
  private partialLine = Buffer.allocUnsafe(0);
  private bytesToSkip = 0;

  constructor(port: number, valueBytes: number, onReply: (error: string | undefined) => void) {
    this.valueBytes = valueBytes;
    this.lengthLine = Buffer.from(`$${valueBytes}\r\n`);
    this.onReply = onReply;
    const callback = (length: number): boolean => {
      if (this.partialLine.length === 0) this.parse(READ_BUFFER, length);
      else
        this.parse(
          Buffer.concat([this.partialLine, READ_BUFFER.subarray(0, length)]),
          this.partialLine.length + length,
        );
      return true;
    };
    this.socket = connect({ host: '127.0.0.1', port, noDelay: true, onread: { buffer: READ_BUFFER, callback } });
  }

  get(key: number): void {
    this.begin(GET, key, 0);
  }

  set(key: number): void {
    const { valueBytes, lengthLine } = this;
    this.begin(SET, key, lengthLine.length + valueBytes + 2);
    const from = Math.floor(Math.random() * (NOISE.length - valueBytes));
    this.end += lengthLine.copy(this.slab, this.end);
    this.end += NOISE.copy(this.slab, this.end, from, from + valueBytes);
    this.end = this.slab.writeUInt16BE(0x0d0a, this.end);
  }

  flush(): void {
    if (this.end === this.flushed) return;
    this.socket.write(this.slab.subarray(this.flushed, this.end));
    // The kernel has usually taken everything, and then the slab can be used again.
    if (this.socket.writableLength === 0) this.end = 0;
    this.flushed = this.end;
  }

  private begin(head: Buffer, key: number, restBytes: number): void {
    if (this.end + head.length + restBytes > this.slab.length) {
      this.flush();
      this.slab = Buffer.allocUnsafe(Math.max(SLAB_BYTES, head.length + restBytes));
      this.flushed = this.end = 0;
    }
    this.slab.set(head, this.end);
    this.end += head.length;
    for (let at = this.end - 3, rest = key; rest > 0; at--, rest = Math.floor(rest / 10)) {
      this.slab[at] = ZERO + (rest % 10);
    }
  }

  private parse(bytes: Buffer, end: number): void {
    if (this.partialLine.length > 0) this.partialLine = Buffer.allocUnsafe(0);
    let at = this.bytesToSkip;
    while (at < end) {
      const start = at;
      while (at < end && bytes[at] !== LF) at++;
      if (at === end) {
        this.partialLine = Buffer.from(bytes.subarray(start, end));
        break;
      }
      at++;
      if (bytes[start] === MINUS) this.onReply(bytes.toString('latin1', start + 1, at - 2).split(' ', 1)[0]);
      else if (bytes[start] !== DOLLAR) this.onReply(undefined);
      else if (bytes[start + 1] === MINUS) this.onReply('wrong');
      else {
        let length = 0;
        for (let i = start + 1; i < at - 2; i++) length = length * 10 + (bytes[i] as number) - ZERO;
        at += length + 2;
        this.onReply(length === this.valueBytes ? undefined : 'wrong');
      }
    }
    this.bytesToSkip = at - end;
  }
}

function count(errors: Map<string, number>, error: string): void {
  errors.set(error, (errors.get(error) ?? 0) + 1);
}

/** Runs `work` once all connections are open, and closes them after it. Fails if the server closes one. */
async function using(connections: readonly Connection[], work: (finish: () => void) => void): Promise<void> {
  try {
    await Promise.all(connections.map(({ socket }) => once(socket, 'connect')));
    await new Promise<void>((resolve, reject) => {
      for (const { socket } of connections) {
        socket.on('error', reject).on('end', () => reject(new Error('the server closed a connection')));
      }
      work(resolve);
    });
  } finally {
    for (const { socket } of connections) socket.destroy();
  }
}

/** Writes every key once, in the order of `keyAt` and as fast as the servers answer. Returns the errors. */
export async function fill(
  ports: readonly number[],
  data: DataSet,
  keyAt = (i: number): number => i,
): Promise<ReadonlyMap<string, number>> {
  const errors = new Map<string, number>();
  let [sent, answered] = [0, 0];
  let finish = (): void => undefined;
  const sendPipeline = (connection: Connection): void => {
    for (let i = 0; i < FILL_PIPELINE && sent < data.keys; i++) connection.set(keyAt(sent++));
    connection.flush();
  };
  const connections = Array.from({ length: FILL_CONNECTIONS }, (_, i) => {
    let replies = 0;
    const connection = new Connection(ports[i % ports.length] as number, data.valueBytes, (error) => {
      if (error !== undefined) count(errors, error);
      if (++answered === data.keys) finish();
      else if (++replies % FILL_PIPELINE === 0) sendPipeline(connection);
    });
    return connection;
  });
  await using(connections, (done) => {
    finish = done;
    connections.forEach(sendPipeline);
  });
  return errors;
}

/** Sends the traffic, spread evenly over the connections and the ports, and waits for all replies. */
export async function sendAtFixedRate(ports: readonly number[], traffic: Traffic): Promise<Outcome> {
  const total = Math.round(traffic.perSecond * traffic.seconds);
  const gapMs = 1000 / traffic.perSecond;
  const latenciesMs = new Float32Array(total).fill(Infinity);
  const [isWrite, hasFailed] = [new Uint8Array(total), new Uint8Array(total)];
  // Each connection's unanswered requests form a linked list through this array.
  const successors = new Int32Array(total);
  const errors = new Map<string, number>();
  let [startMs, endMs, due, sent, answered, servedInTime] = [0, 0, 0, 0, 0, 0];
  const lanes = Array.from({ length: traffic.connections }, (_, i) => {
    const lane = {
      oldest: 0,
      newest: 0,
      inFlight: 0,
      connection: new Connection(ports[i % ports.length] as number, traffic.valueBytes, (error) => {
        const nowMs = performance.now();
        latenciesMs[lane.oldest] = nowMs - startMs - lane.oldest * gapMs;
        if (error !== undefined) hasFailed[lane.oldest] = 1;
        lane.oldest = successors[lane.oldest] as number;
        lane.inFlight--;
        answered++;
        if (error !== undefined) count(errors, error);
        else if (nowMs <= endMs) servedInTime++;
      }),
    };
    return lane;
  });
  const connections = lanes.map((lane) => lane.connection);
  const sendDue = (): void => {
    const until = Math.min(total, Math.floor((performance.now() - startMs) / gapMs) + 1);
    for (; due < until; due++) {
      const lane = lanes[due % lanes.length] as (typeof lanes)[number];
      if (lane.inFlight * lanes.length >= traffic.maxInFlight) continue;
      if (lane.inFlight++ === 0) lane.oldest = due;
      else successors[lane.newest] = due;
      lane.newest = due;
      sent++;
      if (Math.random() < traffic.readShare) lane.connection.get(traffic.nextKey());
      else {
        isWrite[due] = 1;
        lane.connection.set(traffic.nextKey());
      }
    }
    for (const connection of connections) connection.flush();
  };
  let timer: NodeJS.Timeout | undefined;
  await using(connections, (finish) => {
    startMs = performance.now();
    endMs = startMs + traffic.seconds * 1000;
    timer = setInterval(() => (due === total && answered === sent ? finish() : sendDue()), 1);
  }).finally(() => clearInterval(timer));
  const drainMs = Math.max(0, performance.now() - endMs);
  return { latenciesMs, isWrite, hasFailed, servedInTime, answered, errors, drainMs };
}

export function uniformKeys(keys: number): () => number {
  return () => Math.floor(Math.random() * keys);
}

/**
 * Zipfian keys with YCSB's exponent, drawn by inverting the continuous approximation of the distribution. The ranks are
 * scattered over the key space, so that popular keys do not share blocks.
 */
export function zipfianKeys(keys: number): () => number {
  const power = 1 - 0.99;
  const span = (keys + 1) ** power - 1;
  const scatteringPrime = 15_485_863;
  return () => (Math.floor((1 + Math.random() * span) ** (1 / power)) * scatteringPrime) % keys;
}

export function errorText(...counts: readonly Outcome['errors'][]): string {
  const texts = counts.flatMap((errors) => [...errors].map(([error, count]) => `${whole(count)} ${error}`));
  return texts.join(', ') || '0';
}
