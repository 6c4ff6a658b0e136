/**
 * The connections to one broker.
 *
 * gRPC silently queues the calls that exceed a connection's limit of streams, which is 256 in a broker and 128 in nginx. The
 * streams and long polls of workers, consumers and readers therefore have connections of their own, apart from sends.
 */

import { Client as Channel, type ChannelCredentials } from "@grpc/grpc-js";

const LONG_CALLS_MAX = 100;

const CHANNEL_OPTIONS = {
  "grpc.max_receive_message_length": -1,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  // By default, gRPC would wait for up to two minutes before it tries a broker again, and 30 s before it resolves its name.
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  "grpc.dns_min_time_between_resolutions_ms": 1_000,
  "grpc.service_config_disable_resolution": 1,
  "grpc.enable_http_proxy": 0,
  "grpc.enable_channelz": 0,
  "grpc.use_local_subchannel_pool": 1,
  // HTTP/2's default of 64 KiB would limit a consumer to that much for each round trip.
  "grpc-node.flow_control_window": 4 << 20,
};

/** The use of a connection by one call. */
export interface Lease {
  address: string;
  channel: Channel;
  /** Must be called once. If the connection has become silent, later calls get a new one. */
  release(hasBecomeSilent: boolean): void;
}

interface Connection {
  channel: Channel;
  callsCount: number;
  isRetired: boolean;
}

export class Connections {
  #forShortCalls: Lease | undefined;
  readonly #forLongCalls = new Set<Connection>();

  constructor(
    readonly address: string,
    readonly security: ChannelCredentials,
  ) {}

  leaseForShortCall(): Lease {
    this.#forShortCalls ??= { address: this.address, channel: this.#connect(), release: () => {} };
    return this.#forShortCalls;
  }

  leaseForLongCall(): Lease {
    const withRoom = [...this.#forLongCalls].find(({ callsCount, isRetired }) => callsCount < LONG_CALLS_MAX && !isRetired);
    const connection = withRoom ?? { channel: this.#connect(), callsCount: 0, isRetired: false };
    this.#forLongCalls.add(connection);
    connection.callsCount++;

    const release = (hasBecomeSilent: boolean): void => {
      connection.callsCount--;
      connection.isRetired ||= hasBecomeSilent;
      if (connection.isRetired && connection.callsCount === 0 && this.#forLongCalls.delete(connection)) connection.channel.close();
    };
    return { address: this.address, channel: connection.channel, release };
  }

  close(): void {
    this.#forShortCalls?.channel.close();
    for (const { channel } of this.#forLongCalls) channel.close();
    this.#forLongCalls.clear();
  }

  #connect(): Channel {
    return new Channel(`dns:${this.address}`, this.security, CHANNEL_OPTIONS);
  }
}
