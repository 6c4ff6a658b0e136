/** One ProduceMany request: it is filled with batches and keyed calls, and gives each of them its outcome exactly once. */

import type { ServiceError } from "@grpc/grpc-js";
import type { Brokers } from "./brokers.js";
import { withSharedWriter } from "./encoding.js";
import { asMqError, closedError, itemError, type MqError, statusError, unconfirmedError } from "./errors.js";
import type { ItemError } from "./generated/mq/v1/error.js";
import {
  ProduceManyRequest,
  type ProduceManyResponse,
  type ProduceOnceRequest,
  type ProduceOnceResponse,
  type ProduceRequest,
  type ProduceResponse,
  ProducerServiceService,
} from "./generated/mq/v1/producer_service.js";
import type { Window } from "./window.js";

const PRODUCE_MANY = withSharedWriter(ProducerServiceService.produceMany, ProduceManyRequest);

/** The most batches and calls that a broker accepts in one request. */
const ITEM_COUNT_MAX = 16_384;
/** At least what a batch or a call takes in a request besides its records, its topic and its key. */
export const ITEM_OVERHEAD_BYTES = 48;

/** A batch or a keyed call in a request. Exactly one of its methods is called. */
export interface Item<Response> {
  succeeded(response: Response): void;
  failed(error: MqError): void;
  /** The request was refused as a whole and not carried out. The item must be offered again, for a smaller request. */
  returned(error: MqError): void;
}

interface Outcome<Response> {
  index: number;
  error: ItemError | undefined;
  response: Response | undefined;
}

export interface RequestListener {
  /** The request no longer occupies the window. */
  released(): void;
  /** `silence` is set if the broker has not responded at all. */
  ended(silence: MqError | undefined): void;
}

export class SharedRequest {
  /** True once something did not fit. Nothing is added afterwards, or small items could starve a large one. */
  isFull = false;
  /** The shortest timeout of the sources that have added items. */
  timeoutMs = Number.POSITIVE_INFINITY;
  isReceived = false;
  #sizeBytes = 0;
  #message: ProduceManyRequest = { batches: [], calls: [] };
  /** An element becomes undefined when its item gets its outcome. */
  readonly #batches: (Item<ProduceResponse> | undefined)[] = [];
  readonly #calls: (Item<ProduceOnceResponse> | undefined)[] = [];
  readonly #room;
  /** True once the response's headers have arrived. gRPC can discard the responses that directly precede a failure. */
  #isAccepted = false;
  #cancel = (): void => {};

  constructor(
    readonly brokers: Brokers,
    readonly brokerIndex: number,
    readonly window: Window,
    readonly listener: RequestListener,
  ) {
    this.#room = window.room;
  }

  get itemCount(): number {
    return this.#batches.length + this.#calls.length;
  }

  get awaitsBatch(): boolean {
    return this.#batches.some((batch) => batch !== undefined);
  }

  /** Takes room for the next item or for one of its records. Returns false if there is none. */
  reserve(sizeBytes: number): boolean {
    const mayExceed = this.#sizeBytes === 0 && this.#room.isAlone;
    this.isFull ||= this.#sizeBytes + sizeBytes > this.#room.sizeBytes || this.itemCount === ITEM_COUNT_MAX;
    if (this.isFull && !mayExceed) return false;

    this.#sizeBytes += sizeBytes;
    return true;
  }

  addBatch(message: ProduceRequest, item: Item<ProduceResponse>): void {
    this.#message.batches.push(message);
    this.#batches.push(item);
  }

  addCall(message: ProduceOnceRequest, item: Item<ProduceOnceResponse>): void {
    this.#message.calls.push(message);
    this.#calls.push(item);
  }

  /** Never rejects: a failure goes to the items. */
  async send(): Promise<void> {
    this.window.occupy(this.#sizeBytes);
    const failure = await this.#exchange().catch(asMqError);
    this.brokers.cancellers.delete(this.#cancel);

    if (!this.isReceived) {
      if (failure?.reason === "DEADLINE_EXCEEDED") this.window.halve();
      this.#release();
    }
    this.#failRemaining(failure);
    this.listener.ended(failure?.isSilence && !this.isReceived ? failure : undefined);
  }

  /** Stops waiting for a request that was received. Its remaining items have an unknown outcome, and are retried. */
  abandon(): void {
    this.#failRemaining(unconfirmedError("too many requests wait for unavailable partitions"));
    this.#cancel();
  }

  /** Resolves when the call has ended, with its error if it has one. */
  async #exchange(): Promise<MqError | undefined> {
    // An encoder's failure inside gRPC would look like a broken connection, and be retried.
    const encoded = PRODUCE_MANY.requestSerialize(this.#message);
    // An item that hangs must not keep the records of the others in memory.
    this.#message = { batches: [], calls: [] };
    const metadata = await this.brokers.metadata();
    // A connection that is opened after the client's end would never be closed.
    if (this.brokers.isClosed) throw closedError();

    const { address, channel } = this.brokers.connections[this.brokerIndex].leaseForShortCall();
    const { path, responseDeserialize } = PRODUCE_MANY;
    const options = { deadline: Date.now() + this.timeoutMs };
    const began = performance.now();
    const call = channel.makeServerStreamRequest(path, (bytes: Buffer) => bytes, responseDeserialize, encoded, metadata, options);
    this.#cancel = () => call.cancel();
    this.brokers.cancellers.add(this.#cancel);

    let failure: MqError | undefined;
    call.on("metadata", () => {
      this.#isAccepted = true;
    });
    call.on("data", (response: ProduceManyResponse) => this.#receive(response, began));
    call.on("error", (failed: ServiceError) => {
      failure = statusError(address, failed);
    });
    // "error" can precede responses that are still buffered, whereas "end" follows both.
    return new Promise((resolve) => call.on("end", () => resolve(failure)));
  }

  #receive(response: ProduceManyResponse, began: number): void {
    if (!this.isReceived) {
      this.isReceived = true;
      this.window.noteReceipt(this.#sizeBytes, this.isFull, performance.now() - began);
      this.#release();
    }
    deliver(this.#batches, response.batches);
    deliver(this.#calls, response.calls);
  }

  #release(): void {
    this.window.release(this.#sizeBytes);
    this.listener.released();
  }

  #failRemaining(failure: MqError | undefined): void {
    const remaining = [...this.#batches.splice(0), ...this.#calls.splice(0)].filter((item) => item !== undefined);
    if (remaining.length === 0) return;

    let error = failure ?? unconfirmedError("the broker has ended the request without an outcome");
    if (this.isReceived) error = error.afterResponse();
    else if (this.#isAccepted) error = error.withOutcome(true);

    const isDivisible = remaining.length > 1 && error.mayBeTooLarge && !error.outcomeUnknown;
    if (isDivisible) this.window.noteRefusal(this.#sizeBytes);
    for (const item of remaining) {
      if (isDivisible) item.returned(error);
      else item.failed(error);
    }
  }
}

function deliver<Response>(items: (Item<Response> | undefined)[], outcomes: Outcome<Response>[]): void {
  for (const { index, error, response } of outcomes) {
    const item = items[index];
    if (item === undefined) continue;

    items[index] = undefined;
    if (error !== undefined) item.failed(itemError(error));
    else if (response !== undefined) item.succeeded(response);
    else item.failed(unconfirmedError("the broker has sent an empty outcome"));
  }
}
