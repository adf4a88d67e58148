/** Processor time and memory of a running process, from /proc. */

import { readFileSync, writeFileSync } from 'node:fs';

/** Ticks a second in /proc/PID/stat: USER_HZ, 100 on every Linux that Node runs on. */
const TICKS_PER_SECOND = 100;

/** Microseconds of user and system time that all threads of a process have used. */
export function cpuUs(pid: number): number {
  const text = readFileSync(`/proc/${pid}/stat`, 'latin1');
  // The second field is the name in parentheses and may hold anything; utime and stime are fields 14 and 15.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  return ((Number(fields[11]) + Number(fields[12])) * 1e6) / TICKS_PER_SECOND;
}

/** Resident memory in bytes. */
export function residentBytes(pid: number): number {
  return statusBytes(pid, 'VmRSS');
}

/** The most resident memory since the previous call, or since the process started. */
export function takePeakResidentBytes(pid: number): number {
  const bytes = statusBytes(pid, 'VmHWM');
  // This resets the peak; see proc(5).
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
  return bytes;
}

function statusBytes(pid: number, field: string): number {
  const match = new RegExp(`^${field}:\\s+(\\d+) kB`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'latin1'));
  return Number(match?.[1] ?? 0) * 1024;
}

/** Bytes that a process has read from devices, as opposed to the page cache. */
export function deviceReadBytes(pid: number): number {
  return Number(/^read_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'latin1'))?.[1]);
}

/** Bytes that a process has written to files, counted in pages as they become dirty. */
export function deviceWrittenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'latin1'))?.[1]);
}

/** Microseconds for which the host has taken this virtual machine's cores away, summed over them. */
export function stolenUs(): number {
  return (Number(readFileSync('/proc/stat', 'latin1').split(/\s+/)[8]) * 1e6) / TICKS_PER_SECOND;
}
