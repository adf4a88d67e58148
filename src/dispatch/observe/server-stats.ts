/** The counters and rates of commands and traffic that INFO shows. */

import { ClientTraffic } from '../client-connection.ts';
import { CommandStats, ErrorStats } from './command-stats.ts';
import { RateMeter } from './rate-meter.ts';

export class ServerStats {
  readonly commands = new CommandStats();
  readonly errors = new ErrorStats();
  readonly traffic = new ClientTraffic();
  readonly opsRate = new RateMeter();
  readonly inputRate = new RateMeter();
  readonly outputRate = new RateMeter();
  commandsRun = 0;
  /** Number of rows that commands with access `read` have found, and not found. */
  keyspaceHits = 0;
  keyspaceMisses = 0;
  private peakMemoryBytes = 0;

  /** The highest memory use so far, including this one. */
  notePeakMemory(usedBytes: number): number {
    this.peakMemoryBytes = Math.max(this.peakMemoryBytes, usedBytes);
    return this.peakMemoryBytes;
  }

  sampleRates(nowUs: number): void {
    this.opsRate.sample(this.commandsRun, nowUs);
    this.inputRate.sample(this.traffic.bytesIn, nowUs);
    this.outputRate.sample(this.traffic.bytesOut, nowUs);
  }

  reset(): void {
    this.commands.reset();
    this.errors.reset();
    this.commandsRun = 0;
    this.keyspaceHits = 0;
    this.keyspaceMisses = 0;
    Object.assign(this.traffic, new ClientTraffic());
    for (const meter of [this.opsRate, this.inputRate, this.outputRate]) meter.restart();
  }
}
