package mq.client;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import mq.v1.EnqueueRequest;
import mq.v1.EnqueueResponse;
import mq.v1.EnqueuedJob;
import mq.v1.JobServiceGrpc;
import mq.v1.NewJob;

/**
 * Gathers the jobs that have an ID into Enqueue requests.
 *
 * <p>The retry of a job could otherwise replace a later job with the same ID. So a batch keeps the
 * IDs of its jobs until they are settled, and later jobs with those IDs wait.
 *
 * <p>The enqueuer's monitor guards its backlogs, batches and entries. It is not held during
 * requests.
 */
final class Enqueuer {
  private static final int REQUEST_JOBS_MAX = 1_000;
  private static final int REQUEST_BYTES_MAX = 1 << 20;

  /** Limits a topic's requests in flight. Retries do not count, so that they delay no other job. */
  private static final int FIRST_ATTEMPTS_MAX = 2;

  /**
   * A request with this many jobs is followed by no second one, unless it is full. Many callers
   * would otherwise settle into two groups, and double the broker's syncs.
   */
  private static final int EXCLUSIVE_JOBS_MIN = 16;

  /** How long an unavailable partition may hold up the response for the other jobs. */
  private static final long FIRST_ATTEMPT_TIMEOUT_MS = 2_000;

  private final Producer producer;
  private final Brokers brokers;
  private final Map<String, Backlog> backlogs = new HashMap<>();

  /** One call. It keeps its part of the buffer until it is settled, even if the caller has left. */
  private static final class Entry {
    final NewJob job;
    final CountDownLatch settled = new CountDownLatch(1);
    boolean isInFlight;
    boolean isAbandoned;
    EnqueuedJob stored;

    /** That of the latest attempt, with the outcome of all attempts. */
    MqException error;

    Entry(NewJob job) {
      this.job = job;
    }

    boolean isSettled() {
      return settled.getCount() == 0;
    }

    boolean isInDoubt() {
      return isInFlight || (error != null && error.isOutcomeUnknown());
    }
  }

  Enqueuer(Producer producer) {
    this.producer = producer;
    brokers = producer.brokers;
  }

  /** Blocks until the job is stored or has failed, or the timeout has passed. */
  EnqueuedJob store(String topic, NewJob job, long timeoutMs) {
    final long deadline = Brokers.now() + timeoutMs;
    var entry = new Entry(job);
    producer.takeRoom(job.getSerializedSize(), timeoutMs);
    synchronized (this) {
      Backlog backlog = backlogs.computeIfAbsent(topic, Backlog::new);
      backlog.waiting.add(entry);
      backlog.proceed();
    }

    try {
      if (!entry.settled.await(deadline - Brokers.now(), TimeUnit.MILLISECONDS)) {
        abandon(entry, MqException.timedOut("no broker has confirmed the job in time"));
      }
    } catch (InterruptedException error) {
      abandon(entry, MqException.interrupted());
    }

    if (entry.stored == null) {
      throw entry.error.copy();
    }
    return entry.stored;
  }

  /** Prevents further attempts and throws, unless the entry has been settled meanwhile. */
  private synchronized void abandon(Entry entry, MqException error) {
    if (!entry.isSettled()) {
      entry.isAbandoned = true;
      MqException reported = error.isTransient() && entry.error != null ? entry.error : error;
      throw reported.withOutcome(entry.isInDoubt());
    }
  }

  private void settle(Entry entry) {
    producer.releaseRoom(entry.job.getSerializedSize());
    entry.settled.countDown();
  }

  /** The unsettled jobs of one topic. */
  private final class Backlog {
    final String topic;
    List<Entry> waiting = new ArrayList<>();

    /** The batch that keeps each ID. */
    final Map<String, Batch> keepers = new HashMap<>();

    /** True while a thread is about to form a batch. */
    boolean isForming;

    int firstAttemptsCount;

    /** The first attempt that allows no second one, or null. */
    Batch exclusive;

    Backlog(String topic) {
      this.topic = topic;
    }

    /** Is called after each change that may allow a request. */
    void proceed() {
      if (isForming || exclusive != null || firstAttemptsCount == FIRST_ATTEMPTS_MAX) {
        return;
      }
      if (!waiting.isEmpty()) {
        isForming = true;
        brokers.threads.execute(this::send);
      } else if (keepers.isEmpty()) {
        backlogs.remove(topic);
      }
    }

    private void send() {
      var batch = new Batch(this);
      synchronized (Enqueuer.this) {
        isForming = false;
        boolean isFull = fill(batch);
        if (!batch.entries.isEmpty()) {
          firstAttemptsCount++;
          exclusive = batch.entries.size() >= EXCLUSIVE_JOBS_MIN && !isFull ? batch : null;
        }
        // Any other job that is left waits for the batch that keeps its ID.
        if (isFull || waiting.isEmpty()) {
          proceed();
        }
      }
      batch.deliver(List.copyOf(batch.entries));
    }

    /** Returns true if a job did not fit. */
    private boolean fill(Batch batch) {
      List<Entry> left = new ArrayList<>();
      long sizeBytes = 0;
      boolean isFull = false;
      for (Entry entry : waiting) {
        if (entry.isAbandoned) {
          settle(entry);
          continue;
        }
        if (keepers.getOrDefault(entry.job.getId(), batch) != batch) {
          left.add(entry);
          continue;
        }

        sizeBytes += entry.job.getSerializedSize();
        int count = batch.entries.size();
        isFull |= count == REQUEST_JOBS_MAX || (count > 0 && sizeBytes > REQUEST_BYTES_MAX);
        if (isFull) {
          left.add(entry);
        } else {
          keepers.put(entry.job.getId(), batch);
          batch.entries.add(entry);
        }
      }
      waiting = left;
      return isFull;
    }
  }

  /** The jobs that have shared a first attempt, until they are settled. */
  private final class Batch {
    final Backlog backlog;
    final List<Entry> entries = new ArrayList<>();
    boolean isFirst = true;

    Batch(Backlog backlog) {
      this.backlog = backlog;
    }

    /** Repeats a request until these entries of the batch are settled. */
    void deliver(List<Entry> part) {
      var retry = new Retry(brokers, brokers.timeoutMs);
      for (List<Entry> sent = begin(part); !sent.isEmpty(); sent = begin(sent)) {
        List<Entry> attempted = sent;
        try {
          retry.attempt(
              JobServiceGrpc.getEnqueueMethod(),
              request(sent, retry),
              response -> received(attempted, response));
          return;
        } catch (MqException error) {
          if (failed(sent, error)) {
            deliver(sent.subList(0, sent.size() / 2));
            deliver(sent.subList(sent.size() / 2, sent.size()));
            return;
          }
          if (error.isTransient()) {
            retry.sleep();
          }
        }
      }
    }

    /** Returns the unsettled entries whose callers still wait. */
    private List<Entry> begin(List<Entry> part) {
      synchronized (Enqueuer.this) {
        List<Entry> wanted = new ArrayList<>(part.size());
        boolean hasDropped = false;
        for (Entry entry : part) {
          if (entry.isSettled()) {
            continue;
          }
          if (entry.isAbandoned) {
            settle(entry);
            hasDropped = true;
          } else {
            entry.isInFlight = true;
            wanted.add(entry);
          }
        }

        if (hasDropped && wanted.isEmpty()) {
          release();
        }
        return wanted;
      }
    }

    private EnqueueRequest request(List<Entry> sent, Retry retry) {
      // The broker should report the outcome of each job before the attempt's own deadline.
      long timeoutMs = retry.limitMs(Long.MAX_VALUE) * 9 / 10;
      if (isFirst) {
        timeoutMs = Math.min(timeoutMs, FIRST_ATTEMPT_TIMEOUT_MS);
      }

      var request = EnqueueRequest.newBuilder().setTopic(backlog.topic);
      sent.forEach(entry -> request.addJobs(entry.job));
      return request.setTimeoutMs((int) timeoutMs).build();
    }

    /** Throws one of the transient errors, so that the next attempt goes to another broker. */
    private void received(List<Entry> sent, EnqueueResponse response) {
      if (response.getJobsCount() != sent.size()) {
        throw MqException.unconfirmed("the response lacks the outcome of a job");
      }

      MqException passing = null;
      synchronized (Enqueuer.this) {
        for (int index = 0; index < sent.size(); index++) {
          Entry entry = sent.get(index);
          EnqueuedJob outcome = response.getJobs(index);
          if (outcome.hasError()) {
            fail(entry, MqException.of(outcome.getError()));
            passing = entry.isSettled() ? passing : entry.error;
          } else {
            entry.isInFlight = false;
            entry.stored = outcome;
            settle(entry);
          }
        }
        release();
      }
      if (passing != null) {
        throw passing;
      }
    }

    /** Ends an attempt. Returns true if the request was refused, and a part of it may not be. */
    private boolean failed(List<Entry> sent, MqException error) {
      synchronized (Enqueuer.this) {
        // The entries of a response have had their own errors.
        if (!sent.getFirst().isInFlight) {
          return false;
        }
        if (error.mayConcernSize() && sent.size() > 1) {
          sent.forEach(entry -> entry.isInFlight = false);
          return true;
        }

        sent.forEach(entry -> fail(entry, error));
        release();
        return false;
      }
    }

    private void fail(Entry entry, MqException error) {
      entry.isInFlight = false;
      entry.error = entry.isInDoubt() ? error.withOutcome(true) : error;
      if (!error.isTransient()) {
        settle(entry);
      }
    }

    /** Frees the place among the first attempts, and the IDs that only settled jobs have. */
    private void release() {
      if (isFirst) {
        isFirst = false;
        backlog.firstAttemptsCount--;
      }
      if (backlog.exclusive == this) {
        backlog.exclusive = null;
      }

      entries.forEach(entry -> backlog.keepers.remove(entry.job.getId()));
      entries.removeIf(Entry::isSettled);
      entries.forEach(entry -> backlog.keepers.put(entry.job.getId(), this));
      backlog.proceed();
    }
  }
}
