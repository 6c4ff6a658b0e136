package mq.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Function;

/**
 * The future of a send, or a stage that derives from it. Each method through which a program can
 * receive the failure tells the send. Methods such as thenAccept only pass the failure on.
 */
class SendStage<T> extends CompletableFuture<T> {
  private final Send send;

  SendStage(Send send) {
    this.send = send;
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    return send.newStage();
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    send.addObserver();
    try {
      return super.get();
    } catch (InterruptedException error) {
      send.removeObserver();
      throw error;
    }
  }

  @Override
  public T get(long timeout, TimeUnit unit)
      throws InterruptedException, ExecutionException, TimeoutException {
    send.addObserver();
    try {
      return super.get(timeout, unit);
    } catch (InterruptedException | TimeoutException error) {
      send.removeObserver();
      throw error;
    }
  }

  @Override
  public T join() {
    send.addObserver();
    return super.join();
  }

  @Override
  public T getNow(T valueIfAbsent) {
    return isDone() ? join() : valueIfAbsent;
  }

  @Override
  public CompletableFuture<T> whenComplete(BiConsumer<? super T, ? super Throwable> action) {
    // orTimeout and completeOnTimeout cancel their timers with an action that ignores the error.
    if (action.getClass().getNestHost() != CompletableFuture.class) {
      send.addObserver();
    }
    return super.whenComplete(action);
  }

  @Override
  public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> action) {
    send.addObserver();
    return super.whenCompleteAsync(action);
  }

  @Override
  public CompletableFuture<T> whenCompleteAsync(
      BiConsumer<? super T, ? super Throwable> action, Executor executor) {
    send.addObserver();
    return super.whenCompleteAsync(action, executor);
  }

  @Override
  public <U> CompletableFuture<U> handle(BiFunction<? super T, Throwable, ? extends U> action) {
    send.addObserver();
    return super.handle(action);
  }

  @Override
  public <U> CompletableFuture<U> handleAsync(
      BiFunction<? super T, Throwable, ? extends U> action) {
    send.addObserver();
    return super.handleAsync(action);
  }

  @Override
  public <U> CompletableFuture<U> handleAsync(
      BiFunction<? super T, Throwable, ? extends U> action, Executor executor) {
    send.addObserver();
    return super.handleAsync(action, executor);
  }

  @Override
  public CompletableFuture<T> exceptionally(Function<Throwable, ? extends T> action) {
    send.addObserver();
    return super.exceptionally(action);
  }

  @Override
  public CompletableFuture<T> exceptionallyAsync(Function<Throwable, ? extends T> action) {
    send.addObserver();
    return super.exceptionallyAsync(action);
  }

  @Override
  public CompletableFuture<T> exceptionallyAsync(
      Function<Throwable, ? extends T> action, Executor executor) {
    send.addObserver();
    return super.exceptionallyAsync(action, executor);
  }

  @Override
  public CompletableFuture<T> exceptionallyCompose(
      Function<Throwable, ? extends CompletionStage<T>> action) {
    send.addObserver();
    return super.exceptionallyCompose(action);
  }

  @Override
  public CompletableFuture<T> exceptionallyComposeAsync(
      Function<Throwable, ? extends CompletionStage<T>> action) {
    send.addObserver();
    return super.exceptionallyComposeAsync(action);
  }

  @Override
  public CompletableFuture<T> exceptionallyComposeAsync(
      Function<Throwable, ? extends CompletionStage<T>> action, Executor executor) {
    send.addObserver();
    return super.exceptionallyComposeAsync(action, executor);
  }
}
