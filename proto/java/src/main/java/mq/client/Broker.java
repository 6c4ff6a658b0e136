package mq.client;

import io.grpc.ChannelCredentials;
import io.grpc.ConnectivityState;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * The connections to one address.
 *
 * <p>gRPC silently queues the calls that exceed a connection's limit of streams. Streams and long
 * polls therefore have connections of their own, so that no number of them blocks a send.
 */
final class Broker {
  /** A broker allows 256 streams on a connection, and nginx 128. */
  private static final int STREAMS_PER_CONNECTION_MAX = 100;

  final String address;
  private final ChannelCredentials security;
  private final ManagedChannel calls;
  private final List<Connection> connections = new ArrayList<>();
  private boolean isClosed;

  /** A connection that long-lived streams share. */
  final class Connection {
    final ManagedChannel channel = connect();
    private int streamsCount;
    private boolean isRetired;

    /** Keeps new streams away from a connection that has become silent. */
    void retire() {
      synchronized (Broker.this) {
        isRetired = true;
      }
    }

    void release() {
      synchronized (Broker.this) {
        assert streamsCount > 0;
        streamsCount--;
        if (isRetired && streamsCount == 0) {
          connections.remove(this);
          channel.shutdownNow();
        }
      }
    }
  }

  Broker(String address, ChannelCredentials security) {
    this.address = address;
    this.security = security;
    calls = connect();
  }

  /** Returns the channel for calls that are answered at once. */
  ManagedChannel calls() {
    return withoutBackoff(calls);
  }

  /** Reserves room for one stream, which the caller must release. */
  synchronized Connection reserve() {
    if (isClosed) {
      throw MqException.closed();
    }

    Connection connection =
        connections.stream()
            .filter(it -> !it.isRetired && it.streamsCount < STREAMS_PER_CONNECTION_MAX)
            .findFirst()
            .orElseGet(this::addConnection);
    connection.streamsCount++;
    withoutBackoff(connection.channel);
    return connection;
  }

  synchronized void close() {
    isClosed = true;
    calls.shutdownNow();
    connections.forEach(it -> it.channel.shutdownNow());
  }

  private Connection addConnection() {
    var connection = new Connection();
    connections.add(connection);
    return connection;
  }

  private ManagedChannel connect() {
    return Grpc.newChannelBuilder(HostResolver.target(address), security)
        .directExecutor()
        .maxInboundMessageSize(Integer.MAX_VALUE)
        .keepAliveTime(10, TimeUnit.SECONDS)
        .keepAliveTimeout(5, TimeUnit.SECONDS)
        .build();
  }

  /** After a failure, gRPC would wait for up to two minutes before it connects again. */
  private static ManagedChannel withoutBackoff(ManagedChannel channel) {
    if (channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
      channel.enterIdle();
    }
    return channel;
  }
}
