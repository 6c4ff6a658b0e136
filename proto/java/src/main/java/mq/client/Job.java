package mq.client;

import java.time.Instant;

/**
 * A message that is locked for one worker.
 *
 * @param attempt 1, plus the number of attempts that have failed
 * @param expiresAt when the hold time ends, and another worker may get the job
 */
public record Job(Message message, int attempt, Instant expiresAt) {}
