/** Counters of the bus since its start. */
export class BusCounters {
  framesIn = 0;
  framesOut = 0;
  messagesIn = 0;
  messagesOut = 0;
  /** Requests received in batches. */
  partsIn = 0;
  bytesIn = 0;
  bytesOut = 0;
  /** Connections between two nodes that had been connected before. */
  reconnections = 0;
  /** Frames that closed their connection because they were corrupt, too large or of another protocol. */
  framesDamaged = 0;
  /** Handshakes that either side refused (except for double connections), or that took too long. */
  handshakesFailed = 0;
  /** Requests that were never sent, and requests that were sent but never answered. */
  requestsUnsent = 0;
  requestsUnknown = 0;
}
