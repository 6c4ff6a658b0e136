package mq.client;

import io.grpc.EquivalentAddressGroup;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.Status;
import io.grpc.StatusOr;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Executor;

/**
 * Resolves a broker's address. gRPC's own resolver refuses a name with an underscore, as those of
 * containers have.
 */
final class HostResolver extends NameResolver {
  private static final String SCHEME = "mq-broker";

  static {
    NameResolverRegistry.getDefaultRegistry().register(new Provider());
  }

  private final String address;
  private final Executor executor;
  private volatile Listener2 listener;

  private HostResolver(String address, Executor executor) {
    this.address = address;
    this.executor = executor;
  }

  /** Returns the gRPC target for host:port. */
  static String target(String address) {
    return SCHEME + ":///" + address.replace("[", "%5B").replace("]", "%5D");
  }

  @Override
  public String getServiceAuthority() {
    return address;
  }

  @Override
  public void start(Listener2 listener) {
    this.listener = listener;
    refresh();
  }

  @Override
  public void refresh() {
    executor.execute(this::resolve);
  }

  @Override
  public void shutdown() {}

  private void resolve() {
    int colon = address.lastIndexOf(':');
    int port = Integer.parseInt(address.substring(colon + 1));
    try {
      List<EquivalentAddressGroup> found =
          Arrays.stream(InetAddress.getAllByName(address.substring(0, colon)))
              .map(host -> new EquivalentAddressGroup(new InetSocketAddress(host, port)))
              .toList();
      listener.onResult(
          ResolutionResult.newBuilder().setAddressesOrError(StatusOr.fromValue(found)).build());
    } catch (UnknownHostException error) {
      listener.onError(
          Status.UNAVAILABLE.withDescription("the name cannot be resolved").withCause(error));
    }
  }

  private static final class Provider extends NameResolverProvider {
    @Override
    public NameResolver newNameResolver(URI target, Args args) {
      return SCHEME.equals(target.getScheme())
          ? new HostResolver(target.getPath().substring(1), args.getOffloadExecutor())
          : null;
    }

    @Override
    public String getDefaultScheme() {
      return SCHEME;
    }

    @Override
    protected boolean isAvailable() {
      return true;
    }

    /** The lowest, so that the program's other channels keep their default. */
    @Override
    protected int priority() {
      return 0;
    }
  }
}
