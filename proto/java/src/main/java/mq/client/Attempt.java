package mq.client;

import io.grpc.Attributes;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.concurrent.TimeUnit;

/**
 * One gRPC call with a single request. An attempt notes whether it ever had a connection, because
 * the request was otherwise certainly not carried out.
 */
abstract class Attempt<R> extends ClientCall.Listener<R> {
  private final Broker broker;
  private volatile ClientCall<?, R> call;
  private volatile boolean wasSent;

  Attempt(Broker broker) {
    this.broker = broker;
  }

  /** The listener's methods run on a thread of gRPC, which they must not block. */
  final <Q> void start(
      Channel channel, MethodDescriptor<Q, R> method, Q request, Metadata headers, long timeoutMs) {
    var tracer =
        new ClientStreamTracer() {
          @Override
          public void streamCreated(Attributes attributes, Metadata ignored) {
            wasSent = true;
          }
        };
    var options = Brokers.tracedBy(tracer).withDeadlineAfter(timeoutMs, TimeUnit.MILLISECONDS);
    ClientCall<Q, R> started = Brokers.newCall(channel, method, options);
    started.start(this, headers);
    call = started;

    started.request(Integer.MAX_VALUE);
    started.sendMessage(request);
    started.halfClose();
  }

  final void cancel(String reason) {
    call.cancel(reason, null);
  }

  final MqException errorOf(Status status, Metadata trailers) {
    return MqException.of(broker.address, status, trailers, wasSent);
  }
}
