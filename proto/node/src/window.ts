/**
 * Limits the bytes that are on their way to one broker.
 *
 * Requests share the link, so if too much is in flight, all of them miss their deadlines together. A request therefore counts
 * until its first response, which a broker sends even if the partitions hang, and the time until then adjusts the limit.
 */

const UNRECEIVED_COUNT_MAX = 2;
const WINDOW_FIRST_BYTES = 256 << 10;
const WINDOW_MIN_BYTES = 16 << 10;
const WINDOW_MAX_BYTES = 4 << 20;
const FAST_RECEIPT_MS = 500;
const SLOW_RECEIPT_MS = 2_000;
/** Below the default of limits.request_bytes_max. */
const REQUEST_BYTES_MAX = 4_000_000;
/** How long requests stay smaller after one was refused for its size. The broker's limit can be raised again. */
const REFUSAL_MEMORY_MS = 10_000;

/** What a request may hold. */
export interface Room {
  sizeBytes: number;
  /** True if no other request is unreceived. An item that is larger than the room can then go alone. */
  isAlone: boolean;
}

export class Window {
  #limitBytes = WINDOW_FIRST_BYTES;
  #unreceivedBytes = 0;
  #unreceivedCount = 0;
  #refusedBytes = 0;
  #refusedUntil = 0;

  get room(): Room {
    if (this.#unreceivedCount >= UNRECEIVED_COUNT_MAX) return { sizeBytes: 0, isAlone: false };

    const requestBytesMax = performance.now() < this.#refusedUntil ? this.#refusedBytes / 2 : REQUEST_BYTES_MAX;
    const sizeBytes = Math.min(this.#limitBytes - this.#unreceivedBytes, requestBytesMax);
    return { sizeBytes, isAlone: this.#unreceivedCount === 0 };
  }

  occupy(sizeBytes: number): void {
    this.#unreceivedCount++;
    this.#unreceivedBytes += sizeBytes;
  }

  release(sizeBytes: number): void {
    this.#unreceivedCount--;
    this.#unreceivedBytes -= sizeBytes;
  }

  noteReceipt(sizeBytes: number, wasFull: boolean, elapsedMs: number): void {
    // A small request that has filled the rest of the window overtakes the large one, and says little about the link.
    const wasLimited = wasFull && sizeBytes >= this.#limitBytes / 2;
    if (elapsedMs > SLOW_RECEIPT_MS) this.halve();
    else if (wasLimited && elapsedMs <= FAST_RECEIPT_MS) this.#limitBytes = Math.min(2 * this.#limitBytes, WINDOW_MAX_BYTES);
  }

  halve(): void {
    this.#limitBytes = Math.max(this.#limitBytes / 2, WINDOW_MIN_BYTES);
  }

  /** Keeps the next requests at half the size of one that the broker has refused as a whole. */
  noteRefusal(sizeBytes: number): void {
    this.#refusedBytes = sizeBytes;
    this.#refusedUntil = performance.now() + REFUSAL_MEMORY_MS;
  }
}
